# The baselines: plain clients of libpq and rabbitmq-c, and the observer of our relay, in one program.
#
#   make -C test/bench/baseline OUT=/some/directory

OUT ?= .
PG_CONFIG ?= pg_config
CC ?= gcc
CFLAGS = -std=gnu2x -D_GNU_SOURCE -O2 -g -Wall -Wextra -Werror
CPPFLAGS = -isystem $(shell $(PG_CONFIG) --includedir)
LDLIBS = -L$(shell $(PG_CONFIG) --libdir) -lpq -lrabbitmq -lpthread -lm
SOURCES = $(sort $(wildcard *.c))

$(OUT)/baseline: $(SOURCES) $(wildcard *.h) Makefile
	$(CC) $(CFLAGS) $(CPPFLAGS) -o $@ $(SOURCES) $(LDLIBS)

$(OUT)/slow_clock.so: ../slow_clock.c
	$(CC) $(CFLAGS) -shared -fPIC -o $@ $<

.PHONY: clean
clean:
	rm -f $(OUT)/baseline $(OUT)/slow_clock.so
