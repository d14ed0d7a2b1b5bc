// Uses Confluent's client for Node.js, and the one of KafkaJS. Its argument is the settings, as JSON. Their `records`
// are those that the Python client wrote.
const assert = require('node:assert');
const fs = require('node:fs');
const https = require('node:https');
const { create, createMutableRegistry } = require('@bufbuild/protobuf');
const confluent = require('@confluentinc/schemaregistry');
const { SchemaRegistry, SchemaType } = require('@kafkajs/confluent-schema-registry');

const settings = JSON.parse(process.argv[2]);
const agent = settings.ca && new https.Agent({ ca: fs.readFileSync(settings.ca) });
const ORDER = { id: 7, customer: { name: 'Zoë' } };
const VALUE = confluent.SerdeType.VALUE;

const pythonRecord = format => Buffer.from(settings.records[format], 'hex');
const expectOrder = order => assert.deepEqual({ id: order.id, customer: { name: order.customer.name } }, ORDER);

function confluentClient() {
  const security = agent && {
    createAxiosDefaults: { httpsAgent: agent },
    basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${settings.user}:${settings.password}` },
  };
  return new confluent.SchemaRegistryClient({ baseURLs: [settings.url], ...security });
}

async function useConfluent() {
  for (const [format, Serializer, Deserializer] of [
    ['avro', confluent.AvroSerializer, confluent.AvroDeserializer],
    ['json', confluent.JsonSerializer, confluent.JsonDeserializer],
    ['protobuf', confluent.ProtobufSerializer, confluent.ProtobufDeserializer],
  ]) {
    const deserializer = new Deserializer(confluentClient(), VALUE, { validate: true });
    let order = await deserializer.deserialize(format, pythonRecord(format));
    expectOrder(order);

    const conf = { autoRegisterSchemas: true };
    if (format === 'protobuf') {
      conf.registry = createMutableRegistry(confluent.DecimalSchema);
      order = create(confluent.DecimalSchema, { precision: 4, scale: 2 });
    } else {
      order = ORDER;
    }
    const record = await new Serializer(confluentClient(), VALUE, conf).serialize(`node-${format}`, order);
    const found = await deserializer.deserialize(`node-${format}`, record);
    assert.equal(JSON.stringify(found), JSON.stringify(order));
  }
  await assert.rejects(confluentClient().getLatestSchemaMetadata('absent'), { status: 404, errorCode: 40401 });
}

function kafkajsClient() {
  const security = agent && { agent, auth: { username: settings.user, password: settings.password } };
  return new SchemaRegistry({ host: settings.url, ...security });
}

async function useKafkajs() {
  for (const format of ['avro', 'json']) {
    expectOrder(await kafkajsClient().decode(pythonRecord(format)));
  }
  for (const [type, schema] of [
    [SchemaType.AVRO, '{"type":"record","name":"Item","namespace":"js","fields":[{"name":"name","type":"string"}]}'],
    [SchemaType.JSON, '{"type":"object","properties":{"name":{"type":"string"}}}'],
    [SchemaType.PROTOBUF, 'syntax = "proto3"; package js; message Item { string name = 1; }'],
  ]) {
    const subject = `kafkajs-${type}`;
    const { id } = await kafkajsClient().register({ type, schema }, { subject });
    assert.equal(await kafkajsClient().getLatestSchemaId(subject), id);
    assert.equal(await kafkajsClient().getRegistryIdBySchema(subject, { type, schema }), id);
    const record = await kafkajsClient().encode(id, { name: 'Zoë' });
    assert.equal((await kafkajsClient().decode(record)).name, 'Zoë');
  }
}

useConfluent().then(useKafkajs).catch(error => {
  console.error(error);
  process.exitCode = 1;
});
