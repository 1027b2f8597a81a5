//! Hash slots: the equal parts of a keyspace that keys belong to, computed for one key or for eight at once.
//!
//! Contract: [`slot`] is a fixed function. All members, versions and processors give the same slot for the same bytes.
//! Shards are split between slots, so a key that changed its slot would be lost. [`slots_of`] gives the same results as
//! [`slot`], in batches, with AVX2 or NEON where the processor has them. [`prefix`] determines which part of a key is
//! hashed, so that related keys stay together.
//!
//! What it is not: it knows nothing of shards, routes and stores.
//!
//! The hash is MurmurHash3's `x86_32` (Austin Appleby, public domain) with seed 0. Its four-byte steps run in the lanes
//! of a vector. Its final step spreads every input bit over the high bits that [`slot`] uses. Published test vectors
//! fix its values. It does not defend against clients that search for keys of one slot: they could as well write to one
//! key.
//!
//! Its `unsafe` code is vector loads and stores through pointers, in `avx2` and `neon`.

#[cfg(target_arch = "x86_64")]
#[allow(
    unsafe_code,
    reason = "vector loads go through pointers; each block says why it stays inside its key"
)]
mod avx2;
mod murmur;
#[cfg(target_arch = "aarch64")]
#[allow(
    unsafe_code,
    reason = "vector loads go through pointers; each block says why it stays inside its key"
)]
mod neon;
mod prefix;

pub use prefix::{prefix, prefix_of_range};

/// Number of keys that are hashed at once.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
const LANES: usize = 8;

/// The slot of a prefix, in `0..slots`. Slots are equal, ordered parts of the hash's range, so twice as many slots
/// halve each slot.
///
/// `slots` of 0 counts as 1.
#[must_use]
pub fn slot(prefix: &[u8], slots: u32) -> u32 {
    part(murmur::hash(prefix), slots)
}

/// Writes the slot of each prefix to `out`, in the same order, as [`slot`] computes it. `out` is cleared first.
pub fn slots_of(prefixes: &[&[u8]], slots: u32, out: &mut Vec<u32>) {
    out.clear();
    out.reserve(prefixes.len());
    let rest = vectors(prefixes, slots, out);
    scalar(rest, slots, out);
}

/// Like [`slots_of`] without vectors; tests and benchmarks compare the two.
pub fn slots_of_scalar(prefixes: &[&[u8]], slots: u32, out: &mut Vec<u32>) {
    out.clear();
    out.reserve(prefixes.len());
    scalar(prefixes, slots, out);
}

/// The implementation that [`slots_of`] uses on this machine, for display: `avx2`, `neon` or `scalar`.
#[must_use]
pub fn kernel() -> &'static str {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        return "avx2";
    }
    #[cfg(target_arch = "aarch64")]
    if std::arch::is_aarch64_feature_detected!("neon") {
        return "neon";
    }
    "scalar"
}

fn scalar(prefixes: &[&[u8]], slots: u32, out: &mut Vec<u32>) {
    out.extend(prefixes.iter().map(|prefix| slot(prefix, slots)));
}

/// Appends the slots of as many prefixes as fill whole vectors. Returns the remaining prefixes.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
#[allow(
    unsafe_code,
    reason = "a kernel may only be called if the processor has its instructions"
)]
fn vectors<'k, 'b>(prefixes: &'k [&'b [u8]], slots: u32, out: &mut Vec<u32>) -> &'k [&'b [u8]] {
    if kernel() == "scalar" {
        return prefixes;
    }
    let (eights, rest) = prefixes.as_chunks::<LANES>();
    #[cfg(target_arch = "x86_64")]
    // SAFETY: `kernel` has checked that the processor has AVX2; the function has no other condition.
    unsafe {
        avx2::slots(eights, slots, out);
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: `kernel` has checked that the processor has NEON; the function has no other condition.
    unsafe {
        neon::slots(eights, slots, out);
    }
    rest
}

/// This processor has no supported vectors.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn vectors<'k, 'b>(prefixes: &'k [&'b [u8]], _slots: u32, _out: &mut Vec<u32>) -> &'k [&'b [u8]] {
    prefixes
}

/// Number of the part that a hash lies in, if the 32-bit numbers are divided into `slots` equal parts.
fn part(hash: u32, slots: u32) -> u32 {
    let product = u64::from(hash) * u64::from(slots);
    u32::try_from(product >> 32).expect("invariant: a product of two 32-bit numbers has 64 bits")
}
