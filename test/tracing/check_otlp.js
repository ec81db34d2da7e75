// Checks export requests, one per line of the input, against the code generated from OTLP's protobuf definitions.
// A field that they do not have, or a value of another type, does not survive the way to protobuf and back.

const assert = require('node:assert');
const fs = require('node:fs');
const root = require('@opentelemetry/otlp-transformer/build/src/generated/root');

const { ExportTraceServiceRequest } = root.opentelemetry.proto.collector.trace.v1;
const ID_BYTES = { traceId: 16, spanId: 8, parentSpanId: 8 };

// OTLP's JSON has ids in hexadecimal, where protobuf's has Base64.
function revive(key, value) {
  if (!Object.hasOwn(ID_BYTES, key)) return Array.isArray(value) && value.length === 0 ? undefined : value;
  assert.match(value, new RegExp(`^[0-9a-f]{${2 * ID_BYTES[key]}}$`));
  return Buffer.from(value, 'hex').toString('base64');
}

for (const line of fs.readFileSync(0, 'utf8').split('\n')) {
  const request = JSON.parse(line, revive);
  const encoded = ExportTraceServiceRequest.encode(ExportTraceServiceRequest.fromObject(request)).finish();
  const decoded = ExportTraceServiceRequest.decode(encoded);
  assert.deepStrictEqual(ExportTraceServiceRequest.toObject(decoded, { longs: String, bytes: String }), request);
}
