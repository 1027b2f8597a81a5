//! How clients reach the keyspace `default`.

use super::Reader;

impl Reader<'_> {
    pub(super) fn host_names(&mut self) -> Vec<String> {
        let list = self.get("host_names").unwrap_or_default();
        let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
        let names: Vec<String> = names.map(str::to_owned).collect();
        for name in &names {
            let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
            self.check(name.chars().all(fits) && !name.starts_with('.'), || {
                format!("host_names: {name:?} must be a host name such as db.example.com, without a scheme, port or wildcard")
            });
        }
        names
    }

    pub(super) fn closes_default(&mut self) -> bool {
        let given = self.get("default_keyspace").unwrap_or_else(|| "open".to_owned());
        self.check(["open", "closed"].contains(&given.as_str()), || {
            format!("default_keyspace {given:?} must be open or closed")
        });
        given == "closed"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_host_names_has_no_urls_ports_or_wildcards() {
        let mut problems = Vec::new();
        let list = "db.example.com, etcd_pool,,http://db,db:2379,*.example.com,.db";
        let mut reader = Reader {
            settings: [("host_names".to_owned(), list.to_owned())].into(),
            problems: &mut problems,
        };
        assert_eq!(reader.host_names()[..2], ["db.example.com", "etcd_pool"]);
        assert_eq!(problems.len(), 4, "{problems:?}");
    }
}
