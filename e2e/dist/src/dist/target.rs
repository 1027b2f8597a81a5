//! The platforms that a release is for, and what a machine needs to build for them.

use std::env;

use althing_harness::{Error, Result};
use clap::ValueEnum;

/// A platform, by its Rust target. The programs are static, so they run on any Linux.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    #[value(name = "x86_64-unknown-linux-musl")]
    Amd64,
    #[value(name = "aarch64-unknown-linux-musl")]
    Arm64,
}

impl Target {
    const ALL: [Self; 2] = [Self::Amd64, Self::Arm64];

    pub(crate) fn triple(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64-unknown-linux-musl",
            Self::Arm64 => "aarch64-unknown-linux-musl",
        }
    }

    /// The name in files, as images have it.
    pub(crate) fn architecture(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// The processor, as Rust names it.
    fn processor(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Debian's name of the processor in the names of packages that compile for it.
    fn package(self) -> &'static str {
        match self {
            Self::Amd64 => "x86-64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Whether this machine has that processor.
    fn is_native(self) -> bool {
        self.processor() == env::consts::ARCH
    }

    /// The name of a variable for this target, as Cargo and the crate `cc` build it.
    fn variable(self, start: &str) -> String {
        format!("{start}_{}", self.triple().replace('-', "_"))
    }

    /// The variable that names Cargo's linker.
    fn linker(self) -> String {
        self.variable("CARGO_TARGET").to_uppercase() + "_LINKER"
    }

    /// What to set for Cargo, besides what the developer has set.
    ///
    /// For a foreign processor, Rust's own linker replaces the system's, which links only for this machine. It does not
    /// look for the library of gcc, so C code must do without that library's functions for atomic operations.
    pub(crate) fn environment(self) -> Vec<(String, &'static str)> {
        let mut variables = Vec::new();
        if !self.is_native() {
            variables.push((self.linker(), "rust-lld"));
            if self == Self::Arm64 {
                variables.push((self.variable("CFLAGS"), "-mno-outline-atomics"));
            }
        }
        variables.retain(|(name, _)| env::var_os(name).is_none());
        variables
    }

    /// Whether there is a C compiler, for the C code in ring and mimalloc: a named one, or one that the crate `cc`
    /// finds.
    fn has_compiler(self) -> bool {
        let path = env::var_os("PATH").unwrap_or_default();
        let is_there = |name: &str| env::split_paths(&path).any(|folder| folder.join(name).is_file());
        env::var_os(self.variable("CC")).is_some()
            || is_there(&format!("{}-linux-musl-gcc", self.processor()))
            || self.is_native() && is_there("musl-gcc")
    }

    /// How to get a C compiler.
    fn remedy(self) -> String {
        let install = if self.is_native() {
            "`apt-get install musl-tools`".to_owned()
        } else {
            let architecture = self.architecture();
            format!(
                "`dpkg --add-architecture {architecture} && apt-get update && apt-get install gcc-{}-linux-gnu \
                 musl-dev:{architecture}`",
                self.package()
            )
        };
        format!("on Debian, {install}; elsewhere, name one in {}", self.variable("CC"))
    }
}

/// The targets to build for: those that are asked for, or all that this machine can build for. Says which it leaves
/// out.
///
/// # Errors
/// There is no C compiler for a target that is asked for, or for none at all.
pub(crate) fn choose(asked: &[Target]) -> Result<Vec<Target>> {
    let wanted: &[Target] = if asked.is_empty() { &Target::ALL } else { asked };
    let (chosen, missing): (Vec<Target>, Vec<Target>) =
        wanted.iter().copied().partition(|target| target.has_compiler());
    for target in missing {
        let what = format!("there is no C compiler for {}", target.triple());
        if chosen.is_empty() || !asked.is_empty() {
            return Err(Error::refused(what, target.remedy()));
        }
        eprintln!("  without {}: {what}; {}", target.architecture(), target.remedy());
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_named_as_cargo_and_cc_read_them() {
        assert_eq!(Target::Arm64.variable("CC"), "CC_aarch64_unknown_linux_musl");
        assert_eq!(Target::Arm64.linker(), "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER");
    }

    #[test]
    fn a_missing_compiler_is_named_with_the_packages_that_have_it() {
        let remedy = Target::Arm64.remedy();
        let words = if Target::Arm64.is_native() {
            "musl-tools"
        } else {
            "gcc-aarch64-linux-gnu musl-dev:arm64"
        };
        assert!(remedy.contains(words), "{remedy}");
    }
}
