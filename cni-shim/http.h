/* A minimal parser for the daemon's HTTP/1.1 reply, without chunked encoding, folded headers or interim replies.
 * Call it again with all received bytes whenever more arrive. */
#ifndef OVNBRIDGE_HTTP_H
#define OVNBRIDGE_HTTP_H

#include <stdbool.h>
#include <stddef.h>

enum {
    HTTP_HEAD_MAX = 16 * 1024,
    HTTP_BODY_MAX = 1024 * 1024,
    HTTP_REPLY_MAX = HTTP_HEAD_MAX + HTTP_BODY_MAX + 1, /* a full buffer never gives HTTP_INCOMPLETE */
};

enum http_state { HTTP_INCOMPLETE, HTTP_COMPLETE, HTTP_BAD };

struct http_reply {
    unsigned status;
    const char *body;
    size_t body_length;
    const char *fault; /* the reason for HTTP_BAD */
};

/* If `ended` is set, the daemon has closed the connection, and the result is never HTTP_INCOMPLETE. */
enum http_state http_read_reply(const char *bytes, size_t length, bool ended, struct http_reply *reply);

#endif
