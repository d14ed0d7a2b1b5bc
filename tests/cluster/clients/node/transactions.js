// The commands txn_* of tests/cluster/README.md.
'use strict'

const READ_MS_MAX = 20000

module.exports = connect => {
  const producers = {}

  const newProducer = async c => {
    const producer = connect(c.bootstrap).producer({
      transactionalId: c.id,
      transactionTimeout: c.timeout_ms,
      idempotent: true,
      maxInFlightRequests: 1,
      createPartitioner: () => ({ message }) => message.partition,
    })
    await producer.connect()
    return producer
  }

  // Runs `use` on the first `count` records, while the consumer is still a member of its group.
  const withRecords = async (c, use) => {
    const consumer = connect(c.bootstrap).consumer({
      groupId: c.group,
      readUncommitted: false,
      maxWaitTimeInMs: 50,
    })
    const taken = []
    const deadline = Date.now() + READ_MS_MAX

    await consumer.connect()
    try {
      await consumer.subscribe({ topics: [c.topic], fromBeginning: true })
      await consumer.run({
        autoCommit: false,
        eachMessage: async ({ partition, message: { offset, value } }) =>
          taken.push({ partition, offset, value: value.toString() }),
      })
      while (taken.length < c.count) {
        if (Date.now() > deadline) throw new Error(`only ${taken.length} records`)
        await new Promise(resolve => setTimeout(resolve, 10))
      }
      return await use(taken.slice(0, c.count))
    } finally {
      await consumer.disconnect()
    }
  }

  const end = (transaction, c) => (c.commit ? transaction.commit() : transaction.abort())

  const transform = async (producer, c, taken) => {
    const transaction = await producer.transaction()
    const next = new Map(taken.map(r => [r.partition, String(Number(r.offset) + 1)]))
    const partitions = [...next].map(([partition, offset]) => ({ partition, offset }))
    const messages = taken.map(({ partition, value }) => ({ partition, value: value.toUpperCase() }))

    await transaction.send({ topic: c.sink, messages })
    await transaction.sendOffsets({
      consumerGroupId: c.group,
      topics: [{ topic: c.topic, partitions }],
    })
    await end(transaction, c)
  }

  return {
    txn_open: async (admin, c) => {
      const producer = await newProducer(c)
      // kafkajs asks for its producer id only when it begins its first transaction.
      producers[c.name] = { producer, transaction: await producer.transaction() }
    },
    txn_send: async (admin, c) => {
      const own = producers[c.name]
      const messages = c.records.map(([partition, value]) => ({ partition, value }))
      if (!own.transaction.isActive()) own.transaction = await own.producer.transaction()
      await own.transaction.send({ topic: c.topic, messages })
    },
    txn_end: async (admin, c) => {
      await end(producers[c.name].transaction, c)
    },
    txn_close: (admin, c) => producers[c.name].producer.disconnect(),
    txn_read: (admin, c) =>
      withRecords(c, taken => ({ records: taken.map(r => [r.partition, r.value]) })),
    txn_transform: async (admin, c) => {
      const producer = await newProducer(c)
      try {
        await withRecords(c, taken => transform(producer, c, taken))
      } finally {
        await producer.disconnect()
      }
    },
  }
}
