# The CNI plug-in `kube-ovn`. Needs make, a C compiler and libc's headers; see README.md.
#
#   make               the plug-in: $(OUT)/kube-ovn
#   make fuzz          builds the fuzz targets and runs them (FUZZ_RUNS, FUZZ_SEED)
#   make clean
#
# OUT is the output directory. LIBC=1 uses libc instead of start.c and direct system calls. It is
# the default on architectures that sys_linux.h does not support.

OUT ?= ../build/cni-shim
ifneq ($(words $(OUT)),1)
  $(error OUT is "$(OUT)", and make splits a path at each space: give one that is relative to this directory)
endif
CC ?= cc
CLANG ?= clang
FUZZ_RUNS ?= 200000
FUZZ_SEED ?= 1

PURE := text.c json.c http.c shim.c
HEADERS := text.h json.h http.h shim.h main.h sys_linux.h

WARNINGS := -Wall -Wextra -Wshadow -Wconversion -Wstrict-prototypes -Wmissing-prototypes -Wvla
WERROR ?= -Werror=implicit-function-declaration -Werror=return-type -Werror=incompatible-pointer-types \
  -Werror=int-conversion -Werror=strict-prototypes -Werror=vla
COMMON := -std=c11 -D_GNU_SOURCE $(WARNINGS) $(WERROR)
# Several of these reduce the size. No code relies on unwinding or on unused sections.
CFLAGS_SHIM := $(COMMON) -Os -U_FORTIFY_SOURCE -fPIE -fvisibility=hidden -fno-asynchronous-unwind-tables -fno-unwind-tables \
  -ffunction-sections -fdata-sections -fno-common -fstack-protector-strong
LDFLAGS_SHIM := -static-pie -s -Wl,--gc-sections -Wl,--build-id=none -Wl,-z,noexecstack

# Without libc, the stack guard cannot be in thread-local storage. The memory functions of start.c
# must not be compiled into calls to themselves.
BARE := -ffreestanding -mstack-protector-guard=global
START := -fno-stack-protector -fno-builtin

BARE_TARGET := $(shell printf '\043if (defined __x86_64__ || defined __aarch64__) && defined __LP64__\nbare\n\043endif\n' \
  | $(CC) -E -P -x c - 2>/dev/null | grep bare)
LIBC ?= $(if $(BARE_TARGET),,1)

ifeq ($(LIBC),)
  CFLAGS_SHIM += $(BARE)
  CFLAGS_START := $(START)
  LDFLAGS_SHIM += -nostdlib -nostartfiles
else
  CFLAGS_SHIM += -DSHIM_LIBC
endif

OBJECTS := $(patsubst %.c,$(OUT)/%.o,$(PURE) main.c)

all: $(OUT)/kube-ovn

$(OUT):
	mkdir -p $@

$(OBJECTS): $(OUT)/%.o: %.c $(HEADERS) Makefile | $(OUT)
	$(CC) $(CFLAGS_SHIM) -c $< -o $@

$(OUT)/start.o: start.c $(HEADERS) Makefile | $(OUT)
	$(CC) $(CFLAGS_SHIM) $(CFLAGS_START) -c $< -o $@

# Link under a temporary name, so that kube-ovn is never a partial file.
$(OUT)/kube-ovn: $(OBJECTS) $(OUT)/start.o
	$(CC) $(LDFLAGS_SHIM) $^ -o $@.new
	mv $@.new $@

# ---- fuzzing ----

FUZZ_FLAGS := $(COMMON) -g -O1 -fno-omit-frame-pointer -fno-sanitize-recover=all

$(OUT)/fuzz: fuzz.c fuzz_driver.c $(PURE) $(HEADERS) Makefile | $(OUT)
	$(CC) $(FUZZ_FLAGS) -fsanitize=address,undefined fuzz.c fuzz_driver.c $(PURE) -o $@

$(OUT)/fuzz-libfuzzer: fuzz.c $(PURE) $(HEADERS) Makefile | $(OUT)
	$(CLANG) $(FUZZ_FLAGS) -fsanitize=fuzzer,address,undefined fuzz.c $(PURE) -o $@

# libFuzzer is used if clang has its runtime. New inputs that it finds go to $(OUT)/corpus.
HAVE_LIBFUZZER = printf 'int LLVMFuzzerTestOneInput(const char *d, long n) { return d && n > 0 ? 0 : 0; }' \
  | $(CLANG) -fsanitize=fuzzer,address -x c - -o $(OUT)/probe 2>/dev/null

fuzz: $(OUT)/fuzz
	$(OUT)/fuzz --runs $(FUZZ_RUNS) --seed $(FUZZ_SEED) --crash $(OUT)/crash corpus
	@if $(HAVE_LIBFUZZER); then \
	  $(MAKE) --no-print-directory $(OUT)/fuzz-libfuzzer && mkdir -p $(OUT)/corpus && \
	  $(OUT)/fuzz-libfuzzer -runs=$(FUZZ_RUNS) -seed=$(FUZZ_SEED) -max_len=4096 -print_final_stats=1 \
	    -artifact_prefix=$(OUT)/ $(OUT)/corpus corpus; \
	else echo "no clang with libFuzzer: only the stand-alone driver ran"; fi

clean:
	rm -f $(OUT)/*.o $(OUT)/kube-ovn $(OUT)/fuzz $(OUT)/fuzz-libfuzzer $(OUT)/probe
	rm -rf $(OUT)/corpus

.PHONY: all fuzz clean
.DELETE_ON_ERROR:
