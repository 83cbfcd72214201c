// Usage: client.js WRITER_URL READER_URL. Encodes a value in each format through one node and decodes it through another.
const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");

const SCHEMAS = {
  AVRO: '{"type":"record","name":"Order","namespace":"js","fields":[{"name":"item","type":"string"}]}',
  JSON: '{"type":"object","properties":{"item":{"type":"string"}}}',
  PROTOBUF: 'syntax = "proto3"; package js; message Order { string item = 1; }',
};

(async () => {
  const [writer, reader] = process.argv.slice(2).map((host) => new SchemaRegistry({ host }));
  const results = [];
  for (const [type, schema] of Object.entries(SCHEMAS)) {
    const { id } = await writer.register({ type, schema }, { subject: `js-${type}` });
    results.push([id, (await reader.decode(await writer.encode(id, { item: "tea" }))).item]);
  }
  console.log(JSON.stringify(results));
})();
