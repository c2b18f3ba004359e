# The routes of the REST proxy. GET /openapi.json serves this in JSON, with the aliases expanded. A unit test compares it with the
# table in routes.rs, and `scripts/test --long http_proxy` generates requests from it.
openapi: "3.1.0"
info:
  title: Coreline REST proxy
  description: Produce and consume records by HTTP, with version 2 and a part of version 3 of the API of Confluent REST Proxy.
security: [{}, { basic: [] }, { bearer: [] }]
components:
  securitySchemes:
    basic: { type: http, scheme: basic }
    bearer: { type: http, scheme: bearer, bearerFormat: JWT }
  parameters:
    cluster_id: { name: cluster_id, in: path, required: true, schema: { type: string, minLength: 1 } }
    topic: { name: topic, in: path, required: true, schema: { type: string, pattern: "^[a-zA-Z0-9._-]{1,249}$" } }
    partition: { name: partition, in: path, required: true, schema: &index { type: integer, minimum: 0, maximum: 2147483647 } }
    group: { name: group, in: path, required: true, schema: { type: string, minLength: 1 } }
    instance: { name: instance, in: path, required: true, schema: { type: string, minLength: 1 } }
    config: { name: config, in: path, required: true, schema: { type: string, minLength: 1 } }
    operations:
      { name: includeAuthorizedOperations, in: query, description: Fills authorized_operations., schema: { type: boolean } }
  schemas:
    Error:
      type: object
      required: [error_code, message]
      properties:
        error_code: { type: integer, description: "The HTTP status, optionally followed by 2 digits." }
        message: &text { type: string }
    ProduceV2:
      type: object
      additionalProperties: false
      required: [records]
      properties:
        key_schema: &optional_text { type: [string, "null"] }
        key_schema_id: &optional_index { type: [integer, "null"], minimum: 0, maximum: 2147483647 }
        value_schema: *optional_text
        value_schema_id: *optional_index
        records:
          type: array
          minItems: 1
          maxItems: 100000
          items:
            type: object
            additionalProperties: false
            properties:
              key: &data { description: "A string in base64 in the binary format, and otherwise JSON." }
              value: *data
              partition: *optional_index
    ProducedV2:
      type: object
      required: [offsets, key_schema_id, value_schema_id]
      properties:
        key_schema_id: *optional_index
        value_schema_id: *optional_index
        offsets:
          type: array
          items:
            type: object
            required: [partition, offset, error_code, error]
            properties:
              partition: *optional_index
              offset: { type: [integer, "null"] }
              error_code: { enum: [null, 40301, 50002, 50003], description: Only 50003 is retriable. }
              error: *optional_text
    PartitionV2:
      type: object
      required: [partition, leader, replicas]
      properties:
        partition: *index
        leader: &integer { type: integer }
        replicas:
          type: array
          items:
            type: object
            required: [broker, leader, in_sync]
            properties: { broker: *index, leader: &flag { type: boolean }, in_sync: *flag }
    Partitions:
      type: object
      additionalProperties: false
      required: [partitions]
      properties:
        partitions:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [topic, partition]
            properties: { topic: *text, partition: *index }
    Offset:
      type: object
      additionalProperties: false
      required: [topic, partition, offset]
      properties: { topic: *text, partition: *index, offset: { type: integer, format: int64, minimum: -1 }, metadata: *optional_text }
    Records:
      type: array
      items:
        type: object
        required: [topic, partition, offset, key, value]
        properties: { topic: *text, partition: *index, offset: *integer, key: *data, value: *data }
    Data:
      type: [object, "null"]
      additionalProperties: false
      description: A key or value. With a schema, at most one of schema_id, schema_version and schema is set; the default is the subject's latest version.
      properties:
        type: { enum: [BINARY, JSON, STRING, AVRO, JSONSCHEMA, PROTOBUF, null] }
        data: *data
        subject: *optional_text
        subject_name_strategy: { enum: [TOPIC_NAME, null] }
        schema_id: *optional_index
        schema_version: *optional_index
        schema: *optional_text
    ProduceV3:
      type: object
      additionalProperties: false
      properties:
        partition_id: *optional_index
        headers: &headers
          type: [array, "null"]
          maxItems: 1000
          items:
            type: object
            additionalProperties: false
            required: [name]
            properties: { name: *text, value: { type: [string, "null"], format: byte } }
        key: &data_v3 { $ref: "#/components/schemas/Data" }
        value: *data_v3
        timestamp: &time { type: [string, "null"], format: date-time }
    Report:
      type: object
      description: The result of one record. It is stored if error_code is 200.
      required: [error_code]
      properties:
        id: *text
        error_code: *integer
        message: *text
        cluster_id: *text
        topic_name: *text
        partition_id: *index
        offset: *integer
        timestamp: { type: string, format: date-time }
        key: &data_report
          type: object
          required: [size]
          properties: { size: *index, type: *text, subject: *text, schema_id: *index, schema_version: *index }
        value: *data_report
    Metadata:
      type: object
      required: [self]
      properties: { self: *text, resource_name: *text, next: { type: "null" } }
    Link: { type: object, required: [related], properties: { related: *text } }
    Cluster:
      type: object
      required: [kind, metadata, cluster_id, topics]
      properties:
        kind: { const: KafkaCluster }
        metadata: &metadata { $ref: "#/components/schemas/Metadata" }
        cluster_id: *text
        topics: &link { $ref: "#/components/schemas/Link" }
    Topic:
      type: object
      required: [kind, metadata, cluster_id, topic_name, is_internal, replication_factor, partitions_count, partitions, configs]
      properties:
        kind: { const: KafkaTopic }
        metadata: *metadata
        cluster_id: *text
        topic_name: *text
        is_internal: *flag
        replication_factor: *integer
        partitions_count: *integer
        partitions: *link
        configs: *link
        authorized_operations: &texts { type: array, items: *text }
    Partition:
      type: object
      required: [kind, metadata, cluster_id, topic_name, partition_id]
      properties:
        { kind: { const: KafkaPartition }, metadata: *metadata, cluster_id: *text, topic_name: *text, partition_id: *index, leader: *link }
    Config:
      type: object
      required: [kind, metadata, cluster_id, topic_name, name, value, is_default, is_read_only, is_sensitive, source, synonyms]
      properties:
        kind: { const: KafkaTopicConfig }
        metadata: *metadata
        cluster_id: *text
        topic_name: *text
        name: *text
        value: *optional_text
        is_default: *flag
        is_read_only: *flag
        is_sensitive: *flag
        source: *text
        synonyms:
          type: array
          items: { type: object, required: [name, value, source], properties: { name: *text, value: *optional_text, source: *text } }
  responses:
    Error:
      description: The request has failed. After status 429 or 503, retry it after the time in Retry-After.
      content:
        application/vnd.kafka.v2+json: &error_body { schema: { $ref: "#/components/schemas/Error" } }
        application/json: *error_body
        # The schema registry answers paths that are not UTF-8.
        application/vnd.schemaregistry.v1+json: *error_body
paths:
  /openapi.json:
    get:
      operationId: describe
      summary: Get this description
      responses:
        "200": { description: The description., content: { application/json: { schema: { type: object } } } }
        default: &error { $ref: "#/components/responses/Error" }
  /brokers:
    get:
      operationId: listBrokers
      summary: List the ids of the active brokers
      responses:
        "200":
          description: The brokers.
          content:
            application/vnd.kafka.v2+json:
              schema: { type: object, required: [brokers], properties: { brokers: { type: array, items: *index } } }
        default: *error
  /topics:
    get:
      operationId: listTopicNames
      summary: List the topics that the user may describe
      responses:
        "200": { description: Their names., content: { application/vnd.kafka.v2+json: { schema: *texts } } }
        default: *error
  /topics/{topic}:
    parameters: [&topic { $ref: "#/components/parameters/topic" }]
    get:
      operationId: describeTopic
      summary: Describe a topic
      responses:
        "200":
          description: The topic.
          content:
            application/vnd.kafka.v2+json:
              schema:
                type: object
                required: [name, configs, partitions]
                properties:
                  name: *text
                  configs: { type: object, additionalProperties: *optional_text }
                  partitions: &partitions_v2 { type: array, items: &partition_v2 { $ref: "#/components/schemas/PartitionV2" } }
        default: *error
    post:
      operationId: produce
      summary: Produce records with acks=all
      requestBody: &produce_v2
        required: true
        content:
          application/vnd.kafka.json.v2+json: &produce_v2_body { schema: { $ref: "#/components/schemas/ProduceV2" } }
          application/vnd.kafka.binary.v2+json: *produce_v2_body
          application/vnd.kafka.avro.v2+json: *produce_v2_body
          application/vnd.kafka.jsonschema.v2+json: *produce_v2_body
          application/vnd.kafka.protobuf.v2+json: *produce_v2_body
      responses: &produced_v2
        "200":
          description: All records are stored.
          content: &produced_v2_body { application/vnd.kafka.v2+json: { schema: { $ref: "#/components/schemas/ProducedV2" } } }
        "207": { description: Some records are stored., content: *produced_v2_body }
        default: *error
  /topics/{topic}/events:
    parameters: [*topic]
    get:
      operationId: tail
      summary: Follow a topic as server-sent events
      parameters:
        - { name: format, in: query, schema: { enum: [string, json, binary, avro, jsonschema, protobuf], default: string } }
        - name: from
          in: query
          schema: { type: string, pattern: "^(earliest|latest|[0-9]+:[0-9]+(,[0-9]+:[0-9]+)*)$", default: latest }
        - { name: partition, in: query, description: The only partition to read., schema: *index }
        - { name: limit, in: query, description: The stream ends after this number of records., schema: *index }
        - name: isolation.level
          in: query
          description: With read_uncommitted, the field transaction marks records as aborted or undecided.
          schema: { enum: [read_uncommitted, read_committed], default: read_committed }
        - { name: Last-Event-ID, in: header, description: It replaces the parameter from., schema: *text }
      responses:
        "200": { description: One event for each record., content: { text/event-stream: {} } }
        default: *error
  /topics/{topic}/partitions:
    parameters: [*topic]
    get:
      operationId: describePartitions
      summary: Describe the partitions of a topic
      responses:
        "200": { description: The partitions., content: { application/vnd.kafka.v2+json: { schema: *partitions_v2 } } }
        default: *error
  /topics/{topic}/partitions/{partition}:
    parameters: [*topic, &partition { $ref: "#/components/parameters/partition" }]
    get:
      operationId: describePartition
      summary: Describe a partition
      responses:
        "200": { description: The partition., content: { application/vnd.kafka.v2+json: { schema: *partition_v2 } } }
        default: *error
    post:
      operationId: produceToPartition
      summary: Produce records to one partition with acks=all
      requestBody: *produce_v2
      responses: *produced_v2
  /topics/{topic}/partitions/{partition}/offsets:
    parameters: [*topic, *partition]
    get:
      operationId: getPartitionOffsets
      summary: Get the log start offset and the high watermark
      responses:
        "200":
          description: The offsets.
          content:
            application/vnd.kafka.v2+json:
              schema:
                type: object
                required: [beginning_offset, end_offset]
                properties: { beginning_offset: *integer, end_offset: *integer }
        default: *error
  /consumers/{group}:
    parameters: [&group { $ref: "#/components/parameters/group" }]
    post:
      operationId: createConsumer
      summary: Create a consumer instance on this node
      requestBody:
        content:
          application/vnd.kafka.v2+json:
            schema:
              type: object
              additionalProperties: false
              properties:
                name: *optional_text
                id: { type: [string, "null"], deprecated: true }
                format: { enum: [binary, json, avro, jsonschema, protobuf], default: binary }
                auto.offset.reset: { enum: [earliest, latest, none], default: latest }
                auto.commit.enable: { enum: [true, false, "true", "false"], default: true }
                fetch.min.bytes: { type: [integer, string], default: 1 }
                consumer.request.timeout.ms: { type: [integer, string], default: 1000 }
                isolation.level: { enum: [read_uncommitted, read_committed], default: read_uncommitted }
      responses:
        "200":
          description: The instance.
          content:
            application/vnd.kafka.v2+json:
              schema: { type: object, required: [instance_id, base_uri], properties: { instance_id: *text, base_uri: *text } }
        default: *error
  /consumers/{group}/instances/{instance}:
    parameters: &instance [*group, { $ref: "#/components/parameters/instance" }]
    delete:
      operationId: deleteConsumer
      summary: Leave the group and delete the instance
      responses: &done
        "204": { description: Done. }
        default: *error
  /consumers/{group}/instances/{instance}/subscription:
    parameters: *instance
    get:
      operationId: getSubscription
      summary: List the subscribed topics
      responses:
        "200":
          description: The topics.
          content: { application/vnd.kafka.v2+json: { schema: { type: object, required: [topics], properties: { topics: *texts } } } }
        default: *error
    post:
      operationId: subscribe
      summary: Join the group, or replace the subscription
      requestBody:
        required: true
        content:
          application/vnd.kafka.v2+json:
            schema:
              type: object
              additionalProperties: false
              description: Exactly one of the fields must be set.
              properties: { topics: *texts, topic_pattern: { type: string, description: A regular expression in RE2 syntax. } }
      responses: *done
    delete:
      operationId: unsubscribe
      summary: Give up the subscription or the assigned partitions
      responses: *done
  /consumers/{group}/instances/{instance}/assignments:
    parameters: *instance
    get:
      operationId: getAssignment
      summary: List the partitions of the instance
      responses:
        "200":
          description: The partitions.
          content: &partitions_body { application/vnd.kafka.v2+json: { schema: { $ref: "#/components/schemas/Partitions" } } }
        default: *error
    post:
      operationId: assign
      summary: Assign partitions without joining the group
      requestBody: &partitions { required: true, content: *partitions_body }
      responses: *done
  /consumers/{group}/instances/{instance}/records:
    parameters: *instance
    get:
      operationId: read
      summary: Read the next records
      parameters:
        - { name: timeout, in: query, description: "Milliseconds to wait for records, at most 60000.", schema: &long { type: integer, format: int64 } }
        - { name: max_bytes, in: query, description: The first record may be larger., schema: *long }
      responses:
        "200":
          description: The records, in the format of the instance.
          content:
            application/vnd.kafka.json.v2+json: &records { schema: { $ref: "#/components/schemas/Records" } }
            application/vnd.kafka.binary.v2+json: *records
            application/vnd.kafka.avro.v2+json: *records
            application/vnd.kafka.jsonschema.v2+json: *records
            application/vnd.kafka.protobuf.v2+json: *records
        default: *error
  /consumers/{group}/instances/{instance}/offsets:
    parameters: *instance
    get:
      operationId: getCommittedOffsets
      summary: Get the next offsets that the group will read
      requestBody: *partitions
      responses:
        "200":
          description: The partitions that have a committed offset.
          content:
            application/vnd.kafka.v2+json:
              schema:
                type: object
                required: [offsets]
                properties: { offsets: &offsets { type: array, items: { $ref: "#/components/schemas/Offset" } } }
        default: *error
    post:
      operationId: commit
      summary: Commit the offsets of the last processed records, by default of all that were read
      requestBody:
        content:
          application/vnd.kafka.v2+json: { schema: { type: object, additionalProperties: false, properties: { offsets: *offsets } } }
      responses:
        "200": { description: The offsets are committed., content: { application/vnd.kafka.v2+json: { schema: { type: array } } } }
        default: *error
  /consumers/{group}/instances/{instance}/positions:
    parameters: *instance
    post:
      operationId: seek
      summary: Move to offsets or timestamps
      requestBody:
        required: true
        content:
          application/vnd.kafka.v2+json:
            schema:
              type: object
              additionalProperties: false
              properties:
                offsets: *offsets
                timestamps:
                  type: array
                  items:
                    type: object
                    additionalProperties: false
                    required: [topic, partition, timestamp]
                    properties: { topic: *text, partition: *index, timestamp: { type: string, format: date-time } }
      responses: *done
  /consumers/{group}/instances/{instance}/positions/beginning:
    parameters: *instance
    post: { operationId: seekToBeginning, summary: Move to the first records, requestBody: *partitions, responses: *done }
  /consumers/{group}/instances/{instance}/positions/end:
    parameters: *instance
    post: { operationId: seekToEnd, summary: Move past the last records, requestBody: *partitions, responses: *done }
  /v3/clusters:
    get:
      operationId: listClusters
      summary: Get the id of this cluster
      responses:
        "200":
          description: A list of one cluster.
          content:
            application/json:
              schema:
                type: object
                required: &list [kind, metadata, data]
                properties:
                  kind: { const: KafkaClusterList }
                  metadata: *metadata
                  data: { type: array, items: &cluster_v3 { $ref: "#/components/schemas/Cluster" } }
        default: *error
  /v3/clusters/{cluster_id}:
    parameters: [&cluster { $ref: "#/components/parameters/cluster_id" }]
    get:
      operationId: getCluster
      summary: Describe this cluster
      responses:
        "200": { description: The cluster., content: { application/json: { schema: *cluster_v3 } } }
        default: *error
  /v3/clusters/{cluster_id}/topics:
    parameters: [*cluster]
    get:
      operationId: listTopics
      summary: List the topics that the user may describe
      parameters: &operations [{ $ref: "#/components/parameters/operations" }]
      responses:
        "200":
          description: The topics.
          content:
            application/json:
              schema:
                type: object
                required: *list
                properties:
                  kind: { const: KafkaTopicList }
                  metadata: *metadata
                  data: { type: array, items: &topic_v3 { $ref: "#/components/schemas/Topic" } }
        default: *error
    post:
      operationId: createTopic
      summary: Create a topic
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [topic_name]
              properties:
                topic_name: *text
                partitions_count: { type: [integer, "null"], format: int32 }
                replication_factor: { type: [integer, "null"], minimum: -1, maximum: 32767 }
                replicas_assignments:
                  type: [array, "null"]
                  items:
                    type: object
                    additionalProperties: false
                    required: [partition_id, broker_ids]
                    properties: { partition_id: *index, broker_ids: { type: array, items: *index } }
                configs:
                  type: [array, "null"]
                  items: { type: object, additionalProperties: false, required: [name], properties: { name: *text, value: *optional_text } }
                validate_only: *flag
      responses:
        "200": { description: The request is valid., content: &topic_body { application/json: { schema: *topic_v3 } } }
        "201": { description: The topic is created., content: *topic_body }
        default: *error
  /v3/clusters/{cluster_id}/topics/{topic}:
    parameters: [*cluster, *topic]
    get:
      operationId: getTopic
      summary: Describe a topic
      parameters: *operations
      responses: &one_topic
        "200": { description: The topic., content: *topic_body }
        default: *error
    patch:
      operationId: addPartitions
      summary: Increase the number of partitions
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, additionalProperties: false, required: [partitions_count], properties: { partitions_count: *index } }
      responses: *one_topic
    delete: { operationId: deleteTopic, summary: Delete a topic, responses: *done }
  /v3/clusters/{cluster_id}/topics/{topic}/records:
    parameters: [*cluster, *topic]
    post:
      operationId: produceRecord
      summary: Produce records with acks=all
      description: The body may have several records one after the other, also in chunks. The response has one line for each.
      requestBody: { required: true, content: { application/json: { schema: { $ref: "#/components/schemas/ProduceV3" } } } }
      responses:
        "200":
          description: All records are stored, or a stream has begun.
          content: &report_body { application/json: { schema: &report { $ref: "#/components/schemas/Report" } } }
        "207": { description: Some records are stored., content: *report_body }
        default: *error
  /v3/clusters/{cluster_id}/topics/{topic}/records:batch:
    parameters: [*cluster, *topic]
    post:
      operationId: produceBatch
      summary: Produce records that have ids with acks=all
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [entries]
              properties:
                entries:
                  type: array
                  minItems: 1
                  maxItems: 100000
                  items:
                    type: object
                    additionalProperties: false
                    required: [id]
                    properties:
                      id: { type: string, minLength: 1, maxLength: 80 }
                      partition_id: *optional_index
                      headers: *headers
                      key: *data_v3
                      value: *data_v3
                      timestamp: *time
      responses:
        "207":
          description: The result of each record.
          content:
            application/json:
              schema:
                type: object
                required: [successes, failures]
                properties: { successes: &reports { type: array, items: *report }, failures: *reports }
        default: *error
  /v3/clusters/{cluster_id}/topics/{topic}/partitions:
    parameters: [*cluster, *topic]
    get:
      operationId: listPartitions
      summary: List the partitions of a topic
      responses:
        "200":
          description: The partitions.
          content:
            application/json:
              schema:
                type: object
                required: *list
                properties:
                  kind: { const: KafkaPartitionList }
                  metadata: *metadata
                  data: { type: array, items: &partition_v3 { $ref: "#/components/schemas/Partition" } }
        default: *error
  /v3/clusters/{cluster_id}/topics/{topic}/partitions/{partition}:
    parameters: [*cluster, *topic, *partition]
    get:
      operationId: getPartition
      summary: Describe a partition
      responses:
        "200": { description: The partition., content: { application/json: { schema: *partition_v3 } } }
        default: *error
  /v3/clusters/{cluster_id}/topics/{topic}/configs:
    parameters: [*cluster, *topic]
    get:
      operationId: listConfigs
      summary: List the settings of a topic
      responses:
        "200":
          description: The settings.
          content:
            application/json:
              schema:
                type: object
                required: *list
                properties:
                  kind: { const: KafkaTopicConfigList }
                  metadata: *metadata
                  data: { type: array, items: &config_v3 { $ref: "#/components/schemas/Config" } }
        default: *error
  /v3/clusters/{cluster_id}/topics/{topic}/configs:alter:
    parameters: [*cluster, *topic]
    post:
      operationId: alterConfigs
      summary: Change several settings at once
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [data]
              properties:
                data:
                  type: array
                  items:
                    type: object
                    additionalProperties: false
                    required: [name]
                    properties: { name: *text, value: *optional_text, operation: { enum: [SET, DELETE, null] } }
                validate_only: *flag
      responses: *done
  /v3/clusters/{cluster_id}/topics/{topic}/configs/{config}:
    parameters: [*cluster, *topic, { $ref: "#/components/parameters/config" }]
    get:
      operationId: getConfig
      summary: Describe a setting
      responses:
        "200": { description: The setting., content: { application/json: { schema: *config_v3 } } }
        default: *error
    put:
      operationId: setConfig
      summary: Change a setting
      requestBody:
        required: true
        content: { application/json: { schema: { type: object, additionalProperties: false, properties: { value: *optional_text } } } }
      responses: *done
    delete: { operationId: resetConfig, summary: Reset a setting to its default, responses: *done }
