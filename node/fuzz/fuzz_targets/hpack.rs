#![no_main]
libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    _ = althing_api::fuzz::header_blocks(input);
});
