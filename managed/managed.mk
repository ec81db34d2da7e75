# acemq-relay, and the plain SQL script that it prints.  The Makefile includes this after PGXS.

RELAY = managed/acemq-relay
RELAY_OBJS = $(patsubst %.c,%.o,$(wildcard managed/*.c)) sql/managed/install.o

# The extension's own objects.  The linker drops the functions that the program does not reach, and with them
# their references to the server.  An undefined symbol means that reachable code needs more than runtime.c has.
RELAY_SHARED = $(filter-out src/wire/header_json.o,$(filter \
	src/amqp/% src/base/% src/config/% src/shared/% src/wire/% bgworker/link/% bgworker/scheduler/%,$(OBJS)))
override CFLAGS += -ffunction-sections -fdata-sections

RELAY_BINDIR ?= $(bindir)
EXTRA_CLEAN += $(RELAY) $(RELAY_OBJS) sql/acemq-managed.sql sql/managed/install.c

all: $(RELAY)
install: install-relay
uninstall: uninstall-relay

$(RELAY_OBJS): override CPPFLAGS += -isystem $(includedir)
$(RELAY_OBJS): $(wildcard managed/*.h src/*/*.h bgworker/*/*.h)

$(RELAY): $(RELAY_OBJS) $(RELAY_SHARED)
	$(CC) $(CFLAGS) -o $@ $^ -Wl,--gc-sections -L$(pkglibdir) $(LDFLAGS) -lpgcommon -lpgport -lpq -lrabbitmq -lssl -lcrypto -lm

sql/acemq-managed.sql: sql/managed/generate.awk $(sort $(wildcard sql/managed/*.sql)) $(SQL_PARTS)
	awk -v version=$(EXTVERSION) -f $^ > $@

sql/managed/install.c: sql/acemq-managed.sql
	{ echo 'extern const char install_sql[]; const char install_sql[] ='; sed 's/[\\"?]/\\&/g; s/.*/"&\\n"/' $<; echo ';'; } > $@

.PHONY: install-relay uninstall-relay
install-relay: $(RELAY)
	$(MKDIR_P) '$(DESTDIR)$(RELAY_BINDIR)'
	$(INSTALL_PROGRAM) $< '$(DESTDIR)$(RELAY_BINDIR)/'

uninstall-relay:
	rm -f '$(DESTDIR)$(RELAY_BINDIR)/acemq-relay'
