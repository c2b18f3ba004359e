# producerRate 0 runs several rates, so the page has all kinds of chart.
topics: 1
partitionsPerTopic: 2
messageSize: 1024
producersPerTopic: 1
subscriptionsPerTopic: 1
producerRate: 0
testDurationMinutes: 1
