# acemq-relay, and the plain SQL script that it prints.  The Makefile includes this after PGXS.

RELAY = managed/acemq-relay
RELAY_OBJS = $(patsubst %.c,%.o,$(wildcard managed/*.c)) sql/plain_script.o

# The shared layer: the sources that both the library and the program link.  dev/check-layers reads this list.
# An undefined symbol means that one of them calls the server, or a module of the library, where it needs an interface.
SHARED_SOURCES = \
	$(wildcard src/amqp/*.c bgworker/link/*.c bgworker/scheduler/*.c) \
	$(addprefix src/base/,backoff.c text.c uuid.c) \
	$(addprefix src/config/,broker_url.c link_options.c) \
	$(addprefix src/message/,content_rules.c copy.c decode.c failure.c received.c selector.c) \
	src/shared/consumer_json.c \
	$(addprefix src/wire/,claim_check_frame.c envelope.c inequivalent.c label.c ladder.c properties.c wire_fields.c) \
	bgworker/depths/poller.c \
	$(addprefix bgworker/handler/,attempt.c reply.c verdict.c) \
	$(addprefix bgworker/receiver/,backlog.c delivery.c expiry.c identify.c intake.c move.c pacing.c pool.c receiver.c \
		redelivery.c repeats.c status.c stream.c subscription.c) \
	$(addprefix bgworker/topology/,applier.c requester.c)

# Of these, the program uses only the variables and the pure functions.  The linker drops the rest.
PARTLY_SHARED = src/config/guc.o src/shared/counters.o src/shared/shmem.o src/shared/wake.o src/trace/trace_context.o
$(PARTLY_SHARED): override CFLAGS += -ffunction-sections -fdata-sections

RELAY_SHARED = $(SHARED_SOURCES:.c=.o) $(PARTLY_SHARED)

RELAY_BINDIR ?= $(bindir)
EXTRA_CLEAN += $(RELAY) $(RELAY_OBJS) sql/plain_script.c

all: $(RELAY)
install: install-relay
uninstall: uninstall-relay

$(RELAY_OBJS): override CPPFLAGS += -isystem $(includedir)
$(RELAY_OBJS): $(wildcard managed/*.h src/*/*.h bgworker/*/*.h)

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
