#ifndef OVNBRIDGE_MAIN_H
#define OVNBRIDGE_MAIN_H

/* Run the plug-in and return its exit status. Called by start.c. */
int run(char *const *environment);

#endif
