//! Certificates, keys and revocation lists, for members and for their clients.
