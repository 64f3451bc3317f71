/* The plug-in's logic, without system calls. main.c passes in the environment, stdin and the daemon's bytes, and
 * acts on the results. One run makes these calls:
 *
 *   shim_start -> shim_needs_input -> shim_prepare -> shim_conclude (repeated as bytes arrive)
 *
 * A shim_fail_* call may replace either of the last two. All functions write only to struct shim. */
#ifndef OVNBRIDGE_SHIM_H
#define OVNBRIDGE_SHIM_H

#include "json.h"
#include "text.h"

#include <stdbool.h>
#include <stddef.h>

enum {
    SHIM_INPUT_MAX = 1024 * 1024,    /* of stdin; main.c reads one more byte to detect excess */
    SHIM_VARIABLE_MAX = 4096,        /* of each environment variable */
    SHIM_TIMEOUT_DEFAULT = 220,      /* seconds; the kubelet times out after 240 */
    SHIM_TIMEOUT_MAX = 600,
    SHIM_DETAILS_MAX = 512,          /* of an error's `details`, before escaping */
};

enum shim_command { COMMAND_NONE, COMMAND_ADD, COMMAND_DEL, COMMAND_CHECK, COMMAND_STATUS, COMMAND_GC, COMMAND_VERSION };

enum shim_variable {
    CNI_COMMAND,
    CNI_CONTAINERID,
    CNI_NETNS,
    CNI_IFNAME,
    CNI_ARGS,
    CNI_PATH,
    OVNBRIDGE_CNI_TIMEOUT,
    SHIM_VARIABLES,
};

/* The output for stdout and the matching exit status. */
struct shim_answer {
    int exit_status;
    const char *bytes;
    size_t length;
};

struct shim {
    const char *variables[SHIM_VARIABLES]; /* NULL if unset */
    enum shim_command command;
    unsigned timeout_seconds;
    struct netconf conf;
    const char *socket_path; /* set by shim_prepare: the daemon's socket */
    struct text head;        /* set by shim_prepare: the request line and headers */
    struct shim_answer answer;
    char head_bytes[(CNI_PATH + 1) * SHIM_VARIABLE_MAX + 512];
    char output_bytes[(SHIM_DETAILS_MAX + JSON_TEXT_MAX) * TEXT_JSON_GROWTH + 256];
};

void shim_start(struct shim *shim, char *const *environment);

/* Returns whether CNI_COMMAND is set, which means that the caller writes a configuration to stdin. */
bool shim_needs_input(const struct shim *shim);

/* Returns true if a request must be sent to the daemon. Otherwise shim->answer is ready. */
bool shim_prepare(struct shim *shim, const char *input, size_t length);

/* Returns true once the reply is complete or invalid. shim->answer is then ready and may point into `reply`. */
bool shim_conclude(struct shim *shim, const char *reply, size_t length, bool ended);

/* `error` is an errno value, or 0 for a timeout. */
void shim_fail_input(struct shim *shim, int error);
void shim_fail_transport(struct shim *shim, const char *action, int error);

#endif
