# acemq: PGXS build over src/ (any backend), src/amqp/ (broker client) and bgworker/ (our own processes).

EXTENSION = acemq
EXTVERSION := $(shell sed -n "s/^default_version *= *'\(.*\)'/\1/p" acemq.control)

MODULE_big = acemq
OBJS = $(patsubst %.c,%.o,$(sort $(wildcard src/*.c src/*/*.c bgworker/*.c bgworker/*/*.c bgworker/*/*/*.c))) sql/embedded.o

SQL_PARTS = $(sort $(wildcard sql/[0-9]*.sql))
INSTALL_SQL = sql/acemq--$(EXTVERSION).sql

# The upgrade script from the last release: sql/from-0.2.0/ and the parts, in order of name.  See sql/upgrade.awk.
RELEASED_PARTS = 00_schema 10_outbox 20_outbox_add 25_schedule 30_outbox_manage 40_outbox_external 50_status \
	60_idempotency 62_schema_registry 64_claim_check 66_partition 70_topology 71_message 72_consumer \
	72_consumer_check 72_consumer_manage 73_consumer_stream 73_consumer_view 74_request 75_slip 76_saga \
	76_saga_engine 77_saga_define 77_saga_runs 78_argument_types 78_outbox_trigger 79_direct_changes 79_testing \
	80_dump 85_processes 90_grants
UPGRADE_FILES = $(wildcard sql/from-0.2.0/*.sql) $(SQL_PARTS)
UPGRADE_PARTS = $(foreach name,$(sort $(notdir $(UPGRADE_FILES))),$(filter %/$(name),$(UPGRADE_FILES)))
UPGRADE_SQL = sql/acemq--0.2.0--$(EXTVERSION).sql

# Released upgrade scripts never change.
DATA = sql/acemq--0.1.0--0.2.0.sql
DATA_built = $(INSTALL_SQL) $(UPGRADE_SQL)

REGRESS = $(sort $(notdir $(basename $(wildcard test/sql/*.sql))))
REGRESS_OPTS = --inputdir=test --load-extension=acemq
ISOLATION = $(sort $(notdir $(basename $(wildcard test/specs/*.spec))))
ISOLATION_OPTS = --inputdir=test --load-extension=acemq

EXTRA_CLEAN = $(INSTALL_SQL) sql/embedded.c acemq.exports acemq-*.zip $(OBJS:.o=.gcno) $(OBJS:.o=.gcda)

PG_CONFIG ?= pg_config
# Server headers are system headers to us, so that our own warnings can be errors.
PG_CPPFLAGS = -I$(srcdir)/src -I$(srcdir)/bgworker -isystem $(shell $(PG_CONFIG) --includedir-server)
PG_CFLAGS = -std=gnu11 -Wall -Wextra -Werror -Wno-unused-parameter -Wno-sign-compare -Wno-missing-field-initializers
SHLIB_LINK = -Wl,--version-script=acemq.exports -lrabbitmq -lssl -lcrypto -lz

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

$(INSTALL_SQL): $(SQL_PARTS)
	cat $^ > $@

$(UPGRADE_SQL): sql/upgrade.awk $(UPGRADE_PARTS)
	awk -v released='$(RELEASED_PARTS:%=sql/%.sql)' -f $^ > $@

sql/embedded.c: sql/embed.awk $(SQL_PARTS)
	awk -f $^ > $@

# A header change rebuilds everything: the tree is small and stale objects in a server are not worth the seconds.
$(OBJS): $(wildcard $(addsuffix *.h,$(sort $(dir $(OBJS)))))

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
