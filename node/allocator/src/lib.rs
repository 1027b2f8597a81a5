//! Gives memory that mimalloc keeps back to the kernel. The crate `mimalloc` has no safe function for that.

/// Returns the freed pages of all threads now, instead of after a second.
#[expect(unsafe_code, reason = "a call of C")]
pub fn purge() {
    // SAFETY: it takes no pointer, touches only free memory, and may be called by any thread at any time.
    unsafe { libmimalloc_sys::mi_collect(true) }
}
