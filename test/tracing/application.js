// An application with the OpenTelemetry SDK.  It writes a row, and consumes the message that a SQL handler sends.
// RECIPE is the code of the manual, which defines setTraceContext().

const { context, propagation, trace } = require('@opentelemetry/api');
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks');
const { W3CTraceContextPropagator } = require('@opentelemetry/core');
const { OTLPTraceExporter } = require('@opentelemetry/exporter-trace-otlp-http');
const { AmqplibInstrumentation } = require('@opentelemetry/instrumentation-amqplib');
const { SimpleSpanProcessor, TracerProvider } = require('@opentelemetry/sdk-trace');

const exporter = new OTLPTraceExporter({ url: `${process.env.COLLECTOR}/v1/traces` });
const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
new AmqplibInstrumentation().setTracerProvider(provider);

const amqp = require('amqplib');
const { Client } = require('pg');
const setTraceContext = new Function('require', `${process.env.RECIPE}; return setTraceContext;`)(require);

async function main() {
  const database = new Client();
  await database.connect();
  await trace.getTracer('shop').startActiveSpan('POST /orders', async (span) => {
    await database.query('BEGIN');
    await setTraceContext(database);
    await database.query('INSERT INTO orders VALUES (1)');
    await database.query('COMMIT');
    span.end();
  });
  await database.end();

  const broker = await amqp.connect(process.env.BROKER_URL);
  const channel = await broker.createChannel();
  channel.ack(await new Promise((resolve) => channel.consume('invoices', resolve)));
  await broker.close();
  await provider.shutdown();
}

main();
