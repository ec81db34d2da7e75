# Builds the programs of test/unit/run and test/fuzz/run, with stand-ins for the server:
#
#   make -f test/unit/Makefile OUT=DIRECTORY DIRECTORY/test_NAME
#   make -f test/unit/Makefile OUT=DIRECTORY CC=clang INSTRUMENT=-fsanitize=fuzzer-no-link DIRECTORY/fuzz_NAME
#
# Run it in the top directory.  A program takes from the archive whatever it does not define itself.

CCACHE := $(shell command -v ccache)
SANITIZE = -fsanitize=address,undefined -fno-sanitize-recover=all
FLAGS = -std=gnu2x -D_GNU_SOURCE -g -O1 -Wall -Wextra -Werror -Wno-unused-parameter -Wno-sign-compare \
	-Wno-missing-field-initializers -fno-omit-frame-pointer -Itest/unit/standin -Icore -Isrc -Ibgworker

STANDIN = $(OUT)/test/unit/standin
ARCHIVED = \
	$(addprefix core/amqp/,channel conn consume message publish pump rpc transport window) \
	$(addprefix core/wire/,claim_check_frame inequivalent label ladder properties wire_fields) \
	core/base/text core/config/broker_url core/message/copy core/message/received src/base/utf8 src/wire/header_json \
	core/receiver/throttle core/receiver/timetable core/scheduler/scheduler_message core/verdict/blame \
	managed/endpoint/retry_after managed/handler/catalog_checks managed/send/claim_timer \
	$(addprefix test/unit/standin/,contexts encodings errors jsonb)

.SECONDARY:

$(OUT)/%.o: %.c
	@mkdir -p $(@D)
	$(CCACHE) $(CC) $(FLAGS) $(SANITIZE) $(INSTRUMENT) -MD -c -o $@ $<

$(OUT)/acemq.a: $(ARCHIVED:%=$(OUT)/%.o)
	ar rcs $@ $^

$(OUT)/test_%: $(OUT)/test/unit/test_%.o $(OUT)/acemq.a
	$(CC) $(SANITIZE) -o $@ $(filter %.o,$^) $(OUT)/acemq.a -lrabbitmq -lm

$(OUT)/fuzz_%: $(OUT)/test/fuzz/fuzz_%.o $(OUT)/test/fuzz/main.o $(OUT)/acemq.a
	$(CC) $(SANITIZE) -fsanitize=fuzzer -o $@ $(filter %.o,$^) $(OUT)/acemq.a -lrabbitmq -lm -lz

# These allocate without memory contexts.
$(addprefix $(OUT)/test_,broker_url message scheduler_message wire_fields wire_headers): $(STANDIN)/palloc.o

$(OUT)/test_deliver $(OUT)/test_deliver_random: $(OUT)/test/unit/script.o
$(OUT)/test_properties: $(OUT)/test/fuzz/fuzz_received.o
$(OUT)/fuzz_frames $(OUT)/fuzz_login: $(OUT)/test/fuzz/peer.o
$(OUT)/fuzz_decode: $(OUT)/core/message/decode.o
$(OUT)/fuzz_slip: $(OUT)/src/slip/slip.o
