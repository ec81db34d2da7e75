# acemq: PGXS build of the library from core/, src/ and bgworker/.  core/README.md explains the folders.

# To build in another directory, run `make -f SOURCE/Makefile` there.  PGXS sets srcdir too late for the lists below.
SOURCE := $(patsubst %/,%,$(dir $(lastword $(MAKEFILE_LIST))))
sources = $(sort $(patsubst $(SOURCE)/%,%,$(wildcard $(addprefix $(SOURCE)/,$(1)))))

EXTENSION = acemq
EXTVERSION := $(shell sed -n "s/^default_version *= *'\(.*\)'/\1/p" $(SOURCE)/acemq.control)

MODULE_big = acemq
CORE_OBJS = $(patsubst %.c,%.o,$(call sources,core/*/*.c))
OBJS = $(CORE_OBJS) $(patsubst %.c,%.o,$(call sources,src/*.c src/*/*.c bgworker/*.c bgworker/*/*.c bgworker/*/*/*.c))

# This file has rules, so it must not decide what `make` builds.
.DEFAULT_GOAL = all
include $(SOURCE)/sql/scripts.mk

# `make installcheck` starts a temporary server, because the tests need the library preloaded.  With TEMP_INSTANCE=no
# it uses the running one.  That is the default for root, who cannot start a server.
TEMP_INSTANCE ?= $(if $(filter 0,$(shell id -u)),no,yes)
REGRESS = $(notdir $(basename $(call sources,test/sql/*.sql)))
REGRESS_OPTS = $(CHECK_OPTS)
ISOLATION = $(notdir $(basename $(call sources,test/specs/*.spec)))
ISOLATION_OPTS = $(CHECK_OPTS)
REGRESS_PREP = check-input
CHECK_OPTS = --inputdir=tmp_check_input --load-extension=acemq --encoding=UTF8 --no-locale
ifeq ($(TEMP_INSTANCE),yes)
CHECK_OPTS += --temp-instance=tmp_check --temp-config=$(SOURCE)/test/installcheck.conf
endif

EXTRA_CLEAN = acemq.exports acemq-*.zip tmp_check_input $(OBJS:.o=.d) $(OBJS:.o=.gcno) $(OBJS:.o=.gcda)

PG_CONFIG ?= pg_config
# Server headers are system headers to us, so that dev/test can make our own warnings errors (COPT=-Werror).
PG_CPPFLAGS = -I$(srcdir)/core -I$(srcdir)/src -I$(srcdir)/bgworker -isystem $(shell $(PG_CONFIG) --includedir-server)
# C23, under the name that the compilers of Debian 12 and Ubuntu 24.04 know too, since packages are built with those.
PG_CFLAGS = -std=gnu2x -Wall -Wextra -Wno-unused-parameter -Wno-sign-compare -Wno-missing-field-initializers
# A server from conda brings GNU libiconv, whose header hides that of the C library.
ICONV_LINK = $(if $(wildcard $(libdir)/libiconv.so),-liconv)
SHLIB_LINK = -Wl,--version-script=acemq.exports -lrabbitmq -lssl -lcrypto -lz -lcurl $(ICONV_LINK)

# No bitcode: a function that the JIT inlined could not reach the symbols that we do not export.
override with_llvm = no

PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)
include $(SOURCE)/managed/managed.mk

ifneq ($(SOURCE),.)
$(shell mkdir -p $(sort $(dir $(OBJS) $(RELAY_OBJS))))
endif

# Export only what the server looks up: any other name could collide with one of the server or of another extension.
$(shlib): acemq.exports
acemq.exports: $(OBJS)
	{ echo '{ global: _PG_init; Pg_magic_func; acemq_*_main; pg_finfo_*;'; \
	  nm --defined-only $^ | sed -n 's/.* T pg_finfo_\(.*\)/\1;/p'; echo 'local: *; };'; } > $@

# pg_regress looks for sql/, specs/ and expected/ in one directory, and our top-level sql/ holds the product.
.PHONY: check-input
check-input:
	$(MKDIR_P) tmp_check_input
	ln -sf $(abspath $(addprefix $(SOURCE)/,test/sql test/specs expected)) tmp_check_input/

# Earlier releases installed bitcode, which the JIT would take for this library's.
.PHONY: remove-bitcode
install: remove-bitcode
remove-bitcode:
	$(call uninstall_llvm_module,acemq)

# A header change rebuilds everything: the tree is small and stale objects in a server are not worth the seconds.
$(OBJS): $(call sources,$(addsuffix *.h,$(sort $(dir $(OBJS)))) core/*/*.h)

# The archive that PGXN takes: the last commit, with the install script that is made of sql/ beside its parts.
DIST = acemq-$(EXTVERSION)
.PHONY: dist
dist: $(INSTALL_SQL)
	@test -e .git || { echo "make dist: this is not the top of a git checkout, and git makes the archive" >&2; exit 1; }
	@git diff --quiet HEAD || { echo "make dist: commit first, the archive holds what is committed" >&2; exit 1; }
	git archive --format=zip -o $(DIST).zip --prefix=$(DIST)/sql/ --add-file=$(INSTALL_SQL) --prefix=$(DIST)/ HEAD

# Layers: see dev/check-layers.
.PHONY: layers
layers: all
	dev/check-layers --calls
