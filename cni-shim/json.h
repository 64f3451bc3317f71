/* The JSON scanner validates a network configuration and extracts the four members that the plug-in needs. It builds
 * no tree, does not recurse and does not allocate. It follows RFC 8259 strictly: UTF-8 only, no lone surrogates, and
 * no trailing data. Of duplicate keys the last wins, as in the daemon. */
#ifndef OVNBRIDGE_JSON_H
#define OVNBRIDGE_JSON_H

#include <stdbool.h>
#include <stddef.h>

enum {
    JSON_DEPTH_MAX = 64,
    JSON_TEXT_MAX = 107, /* the size of sun_path without its NUL; no extracted value needs more */
};

enum json_kind {
    JSON_ABSENT, /* or null, as in Go's decoder */
    JSON_STRING,
    JSON_OBJECT,
    JSON_OTHER,
};

struct json_text {
    enum json_kind kind;
    bool has_nul;
    size_t length; /* of the whole unescaped string; `bytes` holds its first JSON_TEXT_MAX bytes and a NUL */
    char bytes[JSON_TEXT_MAX + 1];
};

struct netconf {
    struct json_text cni_version;
    struct json_text type;
    struct json_text server_socket;
    enum json_kind ipam;
    struct json_text ipam_server_socket;
};

/* Returns false, and leaves *conf empty, if the bytes are not exactly one JSON object. */
bool json_read_netconf(const char *bytes, size_t length, struct netconf *conf);

bool json_is_object(const char *bytes, size_t length);

/* Returns whether the value is a string that fits into `bytes` and contains no NUL. */
bool json_text_usable(const struct json_text *text);
bool json_text_equals(const struct json_text *text, const char *string);

#endif
