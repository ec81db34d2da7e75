# acemq: PGXS build of the library from core/, src/ and bgworker/.  core/README.md explains the folders.

EXTENSION = acemq
EXTVERSION := $(shell sed -n "s/^default_version *= *'\(.*\)'/\1/p" acemq.control)

MODULE_big = acemq
CORE_OBJS = $(patsubst %.c,%.o,$(sort $(wildcard core/*/*.c)))
OBJS = $(CORE_OBJS) $(patsubst %.c,%.o,$(sort $(wildcard src/*.c src/*/*.c bgworker/*.c bgworker/*/*.c bgworker/*/*/*.c)))

# This file has rules, so it must not decide what `make` builds.
.DEFAULT_GOAL = all
include sql/scripts.mk

REGRESS = $(sort $(notdir $(basename $(wildcard test/sql/*.sql))))
REGRESS_OPTS = --inputdir=test --load-extension=acemq
ISOLATION = $(sort $(notdir $(basename $(wildcard test/specs/*.spec))))
ISOLATION_OPTS = --inputdir=test --load-extension=acemq

EXTRA_CLEAN = acemq.exports acemq-*.zip $(OBJS:.o=.gcno) $(OBJS:.o=.gcda)

PG_CONFIG ?= pg_config
# Server headers are system headers to us, so that dev/test can make our own warnings errors (COPT=-Werror).
PG_CPPFLAGS = -I$(srcdir)/core -I$(srcdir)/src -I$(srcdir)/bgworker -isystem $(shell $(PG_CONFIG) --includedir-server)
PG_CFLAGS = -std=gnu11 -Wall -Wextra -Wno-unused-parameter -Wno-sign-compare -Wno-missing-field-initializers
# A server from conda brings GNU libiconv, whose header hides that of the C library.
ICONV_LINK = $(if $(wildcard $(libdir)/libiconv.so),-liconv)
SHLIB_LINK = -Wl,--version-script=acemq.exports -lrabbitmq -lssl -lcrypto -lz -lcurl $(ICONV_LINK)

# No bitcode: a function that the JIT inlined could not reach the symbols that we do not export.
override with_llvm = no

PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)
include managed/managed.mk

# Export only what the server looks up: any other name could collide with one of the server or of another extension.
$(shlib): acemq.exports
acemq.exports: $(OBJS)
	{ echo '{ global: _PG_init; Pg_magic_func; acemq_*_main; pg_finfo_*;'; \
	  nm --defined-only $^ | sed -n 's/.* T pg_finfo_\(.*\)/\1;/p'; echo 'local: *; };'; } > $@

# Earlier releases installed bitcode, which the JIT would take for this library's.
.PHONY: remove-bitcode
install: remove-bitcode
remove-bitcode:
	$(call uninstall_llvm_module,acemq)

# A header change rebuilds everything: the tree is small and stale objects in a server are not worth the seconds.
$(OBJS): $(wildcard $(addsuffix *.h,$(sort $(dir $(OBJS)))) core/*/*.h)

# The archive that PGXN takes: the last commit, with the install script that is made of sql/ beside its parts.
DIST = acemq-$(EXTVERSION)
.PHONY: dist
dist: $(INSTALL_SQL)
	@git diff --quiet HEAD || { echo "make dist: commit first, the archive holds what is committed" >&2; exit 1; }
	git archive --format=zip -o $(DIST).zip --prefix=$(DIST)/sql/ --add-file=$(INSTALL_SQL) --prefix=$(DIST)/ HEAD

# Layers: see dev/check-layers.
.PHONY: layers
layers: all
	dev/check-layers --calls
