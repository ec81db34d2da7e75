# acemq-relay, and the plain SQL script that it prints.  The Makefile includes this after PGXS.

RELAY = managed/acemq-relay
RELAY_OBJS = $(patsubst %.c,%.o,$(wildcard managed/*.c)) sql/plain_script.o

# The extension's own objects.  The linker drops the functions that the program does not reach, and with them
# their references to the server.  An undefined symbol means that reachable code needs more than runtime.c has.
RELAY_SHARED = $(filter-out src/wire/header_json.o,$(filter \
	src/amqp/% src/base/% src/config/% src/shared/% src/wire/% bgworker/link/% bgworker/scheduler/% \
	bgworker/depths/poller.o bgworker/topology/applier.o bgworker/topology/requester.o,$(OBJS)))
override CFLAGS += -ffunction-sections -fdata-sections

RELAY_BINDIR ?= $(bindir)
EXTRA_CLEAN += $(RELAY) $(RELAY_OBJS) sql/plain_script.c

all: $(RELAY)
install: install-relay
uninstall: uninstall-relay

$(RELAY_OBJS): override CPPFLAGS += -isystem $(includedir)
$(RELAY_OBJS): $(wildcard managed/*.h src/*/*.h bgworker/*/*.h)

$(RELAY): $(RELAY_OBJS) $(RELAY_SHARED)
	$(CC) $(CFLAGS) -o $@ $^ -Wl,--gc-sections -L$(pkglibdir) $(LDFLAGS) -lpgcommon -lpgport -lpq -lrabbitmq -lssl -lcrypto -lm

sql/plain_script.c: $(PLAIN_SQL)
	{ echo 'extern const char install_sql[]; const char install_sql[] ='; sed 's/[\\"?]/\\&/g; s/.*/"&\\n"/' $<; echo ';'; } > $@

.PHONY: install-relay uninstall-relay
install-relay: $(RELAY)
	$(MKDIR_P) '$(DESTDIR)$(RELAY_BINDIR)'
	$(INSTALL_PROGRAM) $< '$(DESTDIR)$(RELAY_BINDIR)/'

uninstall-relay:
	rm -f '$(DESTDIR)$(RELAY_BINDIR)/acemq-relay'
