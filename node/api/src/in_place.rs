//! Boxes the futures of frequent calls without a copy.

use std::pin::Pin;

/// `Box::pin` and `async_trait` build a future on the stack, and copy all its kilobytes into memory that no cache has. This writes only
/// what the future has captured.
#[inline]
pub fn pin_in_place<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), make()))
}
