/*
 * endpoint_check.c
 *		Finding out whether an endpoint is up, by requests with a wrong signature.
 *
 * If such a check gets 401, the route exists, its code runs, and it verifies signatures.
 * One check is not enough behind a balancer with a broken instance: if that takes turns,
 * each message can reach the broken one, and each check a healthy one.  Any fixed number
 * falls into step with a balancer of some size, so a series has one of two lengths.
 */
#include "endpoint_check.h"

#include "common/pg_prng.h"

#include "db/database.h"

#define CHECK_BODY       "{\"type\": \"acemq.check\"}"
#define CHECK_TIMEOUT_MS 10000
#define SHORT_SERIES     4
#define LONG_SERIES      6

void
endpoint_checks_start(Checks *checks, HttpClient *client, const char *consumer, int64 timeout_us, SeriesEnd ending)
{
	*checks = (Checks){.ending = ending,
	                   .request = {.consumer = consumer,
	                               .body = wire_bytes(CHECK_BODY),
	                               .timeout_ms = Min(timeout_us / 1000, CHECK_TIMEOUT_MS)},
	                   .left = pg_prng_bool(&pg_global_prng_state) ? SHORT_SERIES : LONG_SERIES};
	http_post(client, &checks->request);
}

static bool
ends_early(SeriesEnd ending, const Answer *answer)
{
	/* After a check without an answer, each further one may take the whole timeout. */
	return answer->status == 0 || (ending.ends_when_busy && answer_is_busy(answer)) ||
	       (ending.ends_when_passed && answer->status == HTTP_UNAUTHORIZED);
}

bool
endpoint_checks_advance(Checks *checks, HttpClient *client)
{
	const Answer *answer = http_answer(client);

	if (answer == NULL)
		return false;
	if (answer->status == HTTP_UNAUTHORIZED)
		checks->passed++;
	else
	{
		checks->failed++;
		checks->failure = *answer;
	}
	if (--checks->left == 0 || ends_early(checks->ending, answer))
		return true;
	http_post(client, &checks->request);
	return false;
}

const char *
endpoint_checks_problem(const Checks *checks)
{
	if (checks->failure.status == 0)
		return http_describe(&checks->failure);
	return psprintf("a probe with a wrong signature must get 401, but %s", http_describe(&checks->failure));
}

/* ---- the command ---- */

static bool
check_one(const char *consumer)
{
	HttpClient *client = http_client_create();
	Checks checks;

	endpoint_checks_start(&checks, client, consumer, CHECK_TIMEOUT_MS * INT64CONST(1000), WHOLE_SERIES);
	while (!endpoint_checks_advance(&checks, client))
	{
		http_poll(NULL, 0, CHECK_TIMEOUT_MS);
		http_pump();
	}
	http_client_free(client);
	if (checks.failed == 0)
		log_line("endpoint \"%s\" is fine", consumer);
	else
		log_line("endpoint \"%s\" %s: %s", consumer, checks.passed > 0 ? "has a broken instance" : "is down",
		         endpoint_checks_problem(&checks));
	return checks.failed == 0;
}

/* The names of the login role's endpoints; NULL if it may not consume. */
static PGresult *
list_endpoints(void)
{
	Statement statement = {"SELECT c ->> 'name' FROM pg_catalog.jsonb_path_query("
	                       "acemq._consume_definitions('check', '0', 'release', true),"
	                       " '$.consumers[*] ? (@.is_endpoint == true)') c"};
	PGresult *names = NULL;
	const char *error;

	if (database_try(&statement, 1, &names, &error) != STORE_DONE)
		log_line("could not read the endpoints: %s. The role needs acemq.grant_access(role, 'consumer').", error);
	database_close();
	return names;
}

bool
endpoints_check_all(void)
{
	PGresult *names;
	const char *problem;
	bool fine;

	if (!http_is_configured())
		return true;
	names = list_endpoints();
	if (names == NULL)
		return false;
	if (PQntuples(names) == 0)
		log_line("ACEMQ_ENDPOINT_URL is set, but no endpoint runs as this role");
	problem = PQntuples(names) > 1 ? http_sharing_problem() : NULL;
	if (problem != NULL)
		log_line("%s", problem);
	fine = problem == NULL;
	for (int row = 0; row < PQntuples(names); row++)
		fine &= check_one(PQgetvalue(names, row, 0));
	PQclear(names);
	return fine;
}
