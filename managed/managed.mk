# acemq-relay, and the plain SQL script that it prints.  The Makefile includes this after PGXS.

RELAY = managed/acemq-relay
RELAY_OBJS = $(patsubst %.c,%.o,$(wildcard managed/*.c)) sql/plain_script.o

# Of these, the program uses only the variables and the pure functions.  The linker drops the rest.
PARTLY_SHARED = src/config/guc.o src/shmem/counters.o src/shmem/shmem.o src/shmem/wake.o core/trace/trace_context.o
$(PARTLY_SHARED): override CFLAGS += -ffunction-sections -fdata-sections

RELAY_SHARED = $(sort $(CORE_OBJS) $(PARTLY_SHARED))

RELAY_BINDIR ?= $(bindir)
EXTRA_CLEAN += $(RELAY) $(RELAY_OBJS) sql/plain_script.c

all: $(RELAY)
install: install-relay
uninstall: uninstall-relay

$(RELAY_OBJS): override CPPFLAGS += -isystem $(includedir)
$(RELAY_OBJS): $(wildcard managed/*.h core/*/*.h)

$(RELAY): $(RELAY_OBJS) $(RELAY_SHARED)
	$(CC) $(CFLAGS) -o $@ $^ -Wl,--gc-sections -L$(pkglibdir) $(LDFLAGS) -lpgcommon -lpgport -lpq -lrabbitmq -lssl -lcrypto -lz -lm -pthread $(ICONV_LINK)

sql/plain_script.c: $(PLAIN_SQL)
	{ echo 'extern const char install_sql[]; const char install_sql[] ='; sed 's/[\\"?]/\\&/g; s/.*/"&\\n"/' $<; echo ';'; } > $@

.PHONY: install-relay uninstall-relay
install-relay: $(RELAY)
	$(MKDIR_P) '$(DESTDIR)$(RELAY_BINDIR)'
	$(INSTALL_PROGRAM) $< '$(DESTDIR)$(RELAY_BINDIR)/'

uninstall-relay:
	rm -f '$(DESTDIR)$(RELAY_BINDIR)/acemq-relay'
