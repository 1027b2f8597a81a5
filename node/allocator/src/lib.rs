//! Gives memory that mimalloc keeps back to the kernel. The crate `mimalloc` has no safe functions for that.

use libmimalloc_sys::mi_option_arena_max_object_size;

/// Of the largest block that mimalloc keeps for later.
const KEPT_BLOCK_KIB_MAX: std::ffi::c_long = 8 << 10;

/// Has blocks above 8 MiB go back at once. mimalloc keeps others for a second, which no budget of a member counts.
/// To be called before the process has a second thread.
#[expect(unsafe_code, reason = "a call of C")]
pub fn configure() {
    // SAFETY: it takes no pointer, and stores one integer in a static table, whose bounds it checks.
    unsafe { libmimalloc_sys::mi_option_set(mi_option_arena_max_object_size, KEPT_BLOCK_KIB_MAX) }
}

/// Returns the freed pages of all threads now, instead of after a second.
#[expect(unsafe_code, reason = "a call of C")]
pub fn purge() {
    // SAFETY: it takes no pointer, touches only free memory, and may be called by any thread at any time.
    unsafe { libmimalloc_sys::mi_collect(true) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resident_mib() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() >> 10
    }

    #[test]
    #[expect(unsafe_code, reason = "calls of C")]
    fn a_large_block_goes_back_at_once() {
        const BYTES: usize = 64 << 20;
        configure();
        let before = resident_mib();
        // SAFETY: any size may be asked for.
        let block = unsafe { libmimalloc_sys::mi_malloc(BYTES) };
        assert!(!block.is_null());
        // SAFETY: the block has so many bytes.
        unsafe { block.cast::<u8>().write_bytes(1, BYTES) };
        assert!(resident_mib() >= before + 60);
        // SAFETY: it is mimalloc's, and is not used again.
        unsafe { libmimalloc_sys::mi_free(block) };
        assert!(resident_mib() < before + 8);
    }
}
