"""Keys and certificates.

`openssl` runs the openssl program. On a node, `requests` submits CertificateSigningRequests; in the controller,
`signer` answers them. `databases` manages the CAs of the OVN databases, `ipsec` the CA of the tunnels, and `serving`
the certificates of HTTPS servers. `tls` has the TLS options of OVN's programs.

The supervisors of `ovnbridge.ovn` import `openssl`, `requests` and `tls`, so these use only the standard library.
"""
