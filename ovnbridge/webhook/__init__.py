"""The HTTPS server of the admission webhook. The validation rules are in `ovnbridge.validation`."""
