# Everything that the shop owns.
prefixes: [shop.]

settings:
  log.retention.ms: 604800000

topics:
  shop.orders: &standard
    partitions: 6
    replication-factor: 1
    config:
      retention.ms: 2592000000
      coreline.deletion.protection: true
  shop.customers:
    <<: *standard
    config:
      cleanup.policy: [compact, delete]

roles:
  shop.billing: [alice, "User:CN=Zoë,O=shop"]

acls:
  - allow: Group:shop.billing
    operations: [Read, Describe]
    topic-prefix: shop.
  - deny: User:mallory
    operations: All
    topic: shop.customers
    host: 10.0.0.0/8

quotas:
  - user: alice
    default-client-id: true
    producer_byte_rate: 1048576
