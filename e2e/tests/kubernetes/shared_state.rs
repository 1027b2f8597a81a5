//! What a scenario leaves to the next one. They run one at a time, but each in a process of its own, so this is kept in the bed's
//! directory.

use std::fs;
use std::path::PathBuf;

use althing_harness::testbed::Testbed;
use serde_json::Value;

/// A JSON value, by its name. It is null until it is set.
pub(crate) struct SharedValue(pub(crate) &'static str);

impl SharedValue {
    pub(crate) fn get(&self, testbed: &Testbed) -> Value {
        let path = self.path(testbed);
        if !path.exists() {
            return Value::Null;
        }
        serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
    }

    pub(crate) fn set(&self, testbed: &Testbed, value: &Value) {
        fs::write(self.path(testbed), value.to_string()).unwrap();
    }

    /// Leaves null, so that the next scenario relies on nothing if this one fails.
    pub(crate) fn take(&self, testbed: &Testbed) -> Value {
        let value = self.get(testbed);
        self.set(testbed, &Value::Null);
        value
    }

    fn path(&self, testbed: &Testbed) -> PathBuf {
        testbed.folder().join(format!("scenarios-{}.json", self.0))
    }
}
