# acemq-relay, and the plain SQL script that it prints.  The Makefile includes this after PGXS.

RELAY = managed/acemq-relay
RELAY_OBJS = $(patsubst %.c,%.o,$(call sources,managed/*.c managed/*/*.c)) sql/plain_script.o

RELAY_BINDIR ?= $(bindir)
EXTRA_CLEAN += $(RELAY) $(RELAY_OBJS) $(RELAY_OBJS:.o=.d) sql/plain_script.c

all: $(RELAY)
install: install-relay
uninstall: uninstall-relay

$(RELAY_OBJS): override CPPFLAGS += -I$(srcdir)/managed -isystem $(includedir)
$(RELAY_OBJS): $(call sources,managed/*.h managed/*/*.h core/*/*.h)

# An undefined symbol means that a file of core/ calls the server where it needs an interface of core/host.
$(RELAY): $(RELAY_OBJS) $(CORE_OBJS)
	$(CC) $(CFLAGS) -o $@ $^ -L$(pkglibdir) $(LDFLAGS) -lpgcommon -lpgport -lpq -lrabbitmq -lssl -lcrypto -lcurl -lz -lm -pthread $(ICONV_LINK)

sql/plain_script.c: $(PLAIN_SQL)
	{ echo 'extern const char install_sql[]; const char install_sql[] ='; sed 's/[\\"?]/\\&/g; s/.*/"&\\n"/' $<; echo ';'; } > $@

.PHONY: install-relay uninstall-relay
install-relay: $(RELAY)
	$(MKDIR_P) '$(DESTDIR)$(RELAY_BINDIR)'
	$(INSTALL_PROGRAM) $< '$(DESTDIR)$(RELAY_BINDIR)/'

uninstall-relay:
	rm -f '$(DESTDIR)$(RELAY_BINDIR)/acemq-relay'
