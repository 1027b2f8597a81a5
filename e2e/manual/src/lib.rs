//! Keeps the manual in step with the product.
//!
//! A page marks a [generated block](blocks) by two comments; everything around it is written by hand. The generators read
//! files of the checkout and run the built binaries. They link no crate of the product, so no change there rebuilds them.

pub mod blocks;
pub mod book;
pub mod checkout;
mod crds;
mod figures;
mod helm;
mod help;
pub mod links;
mod metrics;
mod reasons;
mod table;
