# The description of the HTTP API, which logd embeds and serves at /v1/openapi.yaml.
#
# Edit it together with the handlers. tests/e2e/documentation/openapi_test.py compares it with the routing table,
# sends its example requests to a node, and validates the responses.
openapi: 3.1.0
info:
  title: Lignum HTTP API
  version: "1"
  description: |
    Appends, reads and counts log records, and administers the cluster. Every node serves all
    streams. docs/http.md is the guide, and docs/reference/http-api.md has the detailed rules.

    A cluster without users requires no credentials. Later versions may add members to responses,
    so ignore those that you do not know. What is marked *Unstable* exists for the web UI, and may
    change in any version. For `application/x-ndjson` responses, the schema describes one line.
servers:
  # A relative URL also works behind a proxy that adds a prefix.
  - url: ..
    description: The node that has served this file.
  - url: http://localhost:7402
security:
  - basic: []
  - bearer: []
tags:
  - {name: Records, description: "Append, read and count."}
  - {name: Streams, description: "A stream is a named log, like a Kafka topic."}
  - {name: Consumers, description: Positions that the cluster keeps for readers.}
  - {name: Alerts, description: See docs/alerts.md.}
  - {name: Configuration, description: "Policies, searches, ingest rules and settings. Changes need feature level 2."}
  - {name: Users, description: Changes require an administrator. See docs/operating/access.md.}
  - {name: Login, description: "See docs/operating/sso.md, also for the session cookie of browsers."}
  - {name: Cluster, description: "Nodes, health and metrics."}
  - {name: Files, description: The web UI and this description.}
  - {name: Other protocols, description: Their own specifications define the requests and responses.}

paths:
  # ---------------------------------------------------------------- Records

  /v1/streams/{stream}/records:
    post:
      tags: [Records]
      operationId: appendRecords
      summary: Append records
      description: >-
        Responds once the records are synced on a majority of the nodes. The body is limited to 64
        MiB after decompression. Requires the permission `write`.
      parameters:
        - $ref: "#/components/parameters/Stream"
        - name: create
          in: query
          description: Creates the stream if it does not exist.
          schema: {type: boolean, default: true}
        - name: level
          in: query
          description: The level for records without one, such as `warn`.
          schema: {type: string}
        - name: level_scale
          in: query
          description: The scale for numeric levels, such as `pino`.
          schema: {type: string}
        - name: key
          in: query
          description: The key of all records. Records with the same key stay in order.
          schema: {type: string}
        - name: key_field
          in: query
          description: The JSON member that contains the key.
          schema: {type: string}
        - name: message_field
          in: query
          description: The JSON member that contains the message.
          schema: {type: string}
        - name: level_field
          in: query
          description: The JSON member that contains the level.
          schema: {type: string}
        - name: time_field
          in: query
          description: The JSON member that contains the event time.
          schema: {type: string}
        - name: field
          in: query
          description: "`NAME=VALUE`, which is added to each record."
          schema: {type: array, items: {type: string}}
        - name: producer
          in: query
          description: >-
            An ID from `POST /v1/producers`. The request can then be retried safely. It is appended
            atomically to one shard, and is limited to 1 MiB.
          schema: {type: integer, format: int64}
        - name: sequence
          in: query
          description: The number of records that `producer` has already appended to this stream.
          schema: {type: integer, format: int64}
        - name: Content-Encoding
          in: header
          description: The compression of the body.
          schema: {type: string, enum: [gzip, zstd, deflate, lz4, snappy]}
        - $ref: "#/components/parameters/Tenant"
      requestBody:
        content:
          application/json:
            schema: {type: [object, array], items: {type: object}}
            example:
              - {level: error, msg: payment failed, host: web1, ms: 950}
              - {level: info, msg: order placed, host: web2, ms: 12}
          application/x-ndjson:
            schema: {type: string, description: One JSON object per line.}
          text/plain:
            schema: {type: string, description: One record per line.}
          application/octet-stream:
            schema: {description: Stored unchanged as one record.}
      responses:
        "200":
          description: The records are durable.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Appended"}
        default: {$ref: "#/components/responses/Error"}
    get:
      tags: [Records]
      operationId: readRecords
      summary: Read, search or follow records
      description: >-
        Returns records in append-time order, or the rows of a pipeline. Requires the permission
        `read`.
      parameters:
        - $ref: "#/components/parameters/Streams"
        - $ref: "#/components/parameters/Query"
        - $ref: "#/components/parameters/Since"
        - $ref: "#/components/parameters/Until"
        - $ref: "#/components/parameters/RangeBy"
        - $ref: "#/components/parameters/TimeZone"
        - $ref: "#/components/parameters/Shard"
        - name: from
          in: query
          description: The first offset. Requires `shard`.
          schema: {type: integer, format: int64}
        - name: last
          in: query
          description: Only this many of the newest records. Cannot be combined with `since`.
          schema: {type: integer, format: int64}
        - name: limit
          in: query
          description: The maximum number of records or rows.
          schema: {type: integer, format: int64}
        - name: reverse
          in: query
          description: >-
            Newest first. Cannot be combined with `follow`, `last`, `cursor`, `after` or `group`.
          schema: {type: boolean}
        - name: order
          in: query
          description: "`event-time` has the same restrictions as `reverse`."
          schema: {type: string, enum: [append-time, event-time], default: append-time}
        - name: follow
          in: query
          description: >-
            Streams new records as they arrive. Without a start position, returns only new records.
          schema: {type: boolean}
        - name: cursor
          in: query
          description: Adds a final line with a cursor.
          schema: {type: boolean}
        - name: after
          in: query
          description: Resumes after this cursor. Overrides `since`, `last`, `from` and `group`.
          schema: {type: string}
        - name: group
          in: query
          description: >-
            Resumes at the offsets of this consumer group, if it exists. A read never commits.
          schema: {type: string}
        - name: summary
          in: query
          description: Adds a line that describes the columns of a pipeline's result.
          schema: {type: boolean}
        - name: derived
          in: query
          description: Unstable. Adds `derived` to each record.
          schema: {type: boolean}
        - name: progress
          in: query
          description: Unstable. Sends a `progress` line about once per second.
          schema: {type: boolean}
        - $ref: "#/components/parameters/Partial"
        - name: Last-Event-ID
          in: header
          description: Resumes server-sent events after this event.
          schema: {type: string}
        - $ref: "#/components/parameters/Tenant"
      responses:
        "200":
          description: One JSON object per line, or server-sent events if `Accept` asks for them.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/ReadLine"}
            text/event-stream:
              schema:
                type: string
                description: >-
                  An event without a type has one record per line, and a cursor as its ID. The other
                  types are `gap`, `waiting`, `warning` and `error`, which is always the last.
        default: {$ref: "#/components/responses/Error"}

  /v1/streams/{stream}/counts:
    parameters:
      - $ref: "#/components/parameters/Streams"
    get:
      tags: [Records]
      operationId: countRecords
      summary: Count records
      description: >-
        The query may have the stages `extract`, `regexp`, `json`, `logfmt`, `where` and `fields
        -NAME`.
      parameters:
        - $ref: "#/components/parameters/Query"
        - $ref: "#/components/parameters/Since"
        - $ref: "#/components/parameters/Until"
        - $ref: "#/components/parameters/RangeBy"
        - $ref: "#/components/parameters/TimeZone"
        - $ref: "#/components/parameters/Shard"
        - $ref: "#/components/parameters/Partial"
        - name: by
          in: query
          description: Groups by `level`, a field, an interval, or several of them, as in `1m,host`.
          schema: {type: string}
        - name: of
          in: query
          description: Adds the sum, average and percentiles of this numeric field.
          schema: {type: string}
        - name: limit
          in: query
          description: Keeps only this many of the most frequent field values.
          schema: {type: integer, format: int64}
        - name: step
          in: query
          description: >-
            An interval such as `10s`. Returns a time series by level, or by the field in `by`.
          schema: {type: string}
        - $ref: "#/components/parameters/Tenant"
      responses:
        "200":
          description: One count per line, or with `step` a single chart.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/CountLine"}
            application/json:
              schema: {$ref: "#/components/schemas/Chart"}
        default: {$ref: "#/components/responses/Error"}

  /v1/streams/{stream}/hint:
    parameters:
      - $ref: "#/components/parameters/Streams"
    get:
      tags: [Records]
      operationId: getSearchHint
      summary: Explain why a query has no results
      description: Unstable.
      parameters:
        - $ref: "#/components/parameters/Query"
      responses:
        "200":
          description: A probable mistake, such as a misspelled field.
          content:
            application/json:
              schema:
                type: object
                required: [hint]
                properties:
                  hint: {type: [string, "null"]}
        default: {$ref: "#/components/responses/Error"}

  /v1/producers:
    post:
      tags: [Records]
      operationId: createProducer
      summary: Obtain a producer ID for safe retries
      responses:
        "200":
          description: A new ID. Use one per stream and process.
          content:
            application/json:
              schema:
                type: object
                required: [producer]
                properties:
                  producer: {type: integer, format: int64}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Streams

  /v1/streams:
    get:
      tags: [Streams]
      operationId: listStreams
      summary: List streams
      parameters:
        - name: counters
          in: query
          description: Adds the size of each stream.
          schema: {type: boolean}
        - name: match
          in: query
          description: Only the streams that match this pattern, such as `shop-*`.
          schema: {type: string}
        - name: sort
          in: query
          description: "`bytes` lists the largest first, which measures all matching streams."
          schema: {type: string, enum: [name, bytes], default: name}
        - name: limit
          in: query
          description: The size of a page.
          schema: {type: integer, format: int64}
        - name: offset
          in: query
          description: The number of streams to skip.
          schema: {type: integer, format: int64}
        - name: deleted
          in: query
          description: Lists the deleted streams that are not purged yet instead.
          schema: {type: boolean}
        - name: only
          in: query
          description: Unstable. Up to 256 names, separated by commas.
          schema: {type: string}
        - name: names
          in: query
          description: Unstable. Returns names instead of objects.
          schema: {type: boolean}
      responses:
        "200":
          description: The streams that the caller may see.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/StreamList"}
        default: {$ref: "#/components/responses/Error"}

  /v1/streams/{stream}:
    parameters:
      - $ref: "#/components/parameters/Stream"
    get:
      tags: [Streams]
      operationId: getStream
      summary: Describe a stream and its shards
      responses:
        "200":
          description: The stream, with `shards`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Stream"}
        default: {$ref: "#/components/responses/Error"}
    put:
      tags: [Streams]
      operationId: createStream
      summary: Create a stream
      description: Fails with 409 if the stream exists with different settings.
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NewStream"}
            example: {shard_count: 2, retention: 30d, retention_bytes: 100GiB, evict: "after:6h"}
      responses:
        "200":
          description: The stream.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Stream"}
        default: {$ref: "#/components/responses/Error"}
    patch:
      tags: [Streams]
      operationId: changeStream
      summary: Change the settings of a stream
      description: >-
        Absent members keep their values. A lower limit that would delete records is `pending` for
        the undo window. Requires the permission `manage`.
      parameters:
        - name: now
          in: query
          description: Applies a lower limit at once, which cannot be undone.
          schema: {type: boolean}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/StreamSettings"}
            example: {retention: 90d}
      responses:
        "200":
          description: The changed stream.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Stream"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Streams]
      operationId: deleteStream
      summary: Delete a stream and its records
      description: The stream is purged after the undo window. Requires the permission `manage`.
      parameters:
        - name: now
          in: query
          description: Purges the stream at once, which cannot be undone.
          schema: {type: boolean}
      responses:
        "200":
          description: The deleted stream, or an empty object if it was purged.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/DeletedStream"}
        default: {$ref: "#/components/responses/Error"}

  /v1/streams/{stream}/undo:
    parameters:
      - $ref: "#/components/parameters/Stream"
    get:
      tags: [Streams]
      operationId: previewDeletion
      summary: Tell until when a deletion could be undone
      description: Changes nothing. Requires the permission `manage`.
      responses:
        "200":
          description: What deleting the stream now would return.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/DeletedStream"}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Streams]
      operationId: undoStream
      summary: Undo a deletion or a lower retention
      description: >-
        Cancels the pending limits of the stream, or else returns the deleted stream of that name,
        which may be `NAME~ID`. Fails with 404 if there is nothing to undo, and with 409 if a new
        stream has taken the name. Requires the permission `manage` and feature level 2.
      parameters:
        - name: replace
          in: query
          description: Deletes the stream that has taken the name, which can also be undone.
          schema: {type: boolean}
      responses:
        "200":
          description: The stream.
          content:
            application/json:
              schema:
                type: object
                allOf:
                  - $ref: "#/components/schemas/Stream"
                properties:
                  replaced: {$ref: "#/components/schemas/DeletedStream"}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Consumers

  /v1/consumers:
    get:
      tags: [Consumers]
      operationId: listConsumerGroups
      summary: List consumer groups
      responses:
        "200":
          description: The consumer groups on which the caller has the permission `group`.
          content:
            application/json:
              schema:
                type: object
                required: [consumers, warnings]
                properties:
                  consumers: {type: array, items: {$ref: "#/components/schemas/ConsumerGroup"}}
                  warnings:
                    type: array
                    items: {type: string}
                    description: Empty unless consumer groups are missing from the list.
        default: {$ref: "#/components/responses/Error"}

  /v1/consumers/{group}:
    parameters:
      - $ref: "#/components/parameters/ConsumerGroup"
      - $ref: "#/components/parameters/ConsumerGroupName"
    get:
      tags: [Consumers]
      operationId: getConsumerGroup
      summary: Describe a consumer group
      responses:
        "200":
          description: The consumer group, with `members` and `shards`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ConsumerGroup"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Consumers]
      operationId: deleteConsumerGroup
      summary: Delete a consumer group without members
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/consumers/{group}/commit:
    parameters:
      - $ref: "#/components/parameters/ConsumerGroup"
      - $ref: "#/components/parameters/ConsumerGroupName"
    post:
      tags: [Consumers]
      operationId: commitCursor
      summary: Commit a cursor to a consumer group without members
      description: The body is the last line of a read with `group` and `cursor=true`.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Cursor"}
      responses:
        "200":
          description: The positions are stored, except those in deleted streams.
          content:
            application/json:
              schema:
                type: object
                required: [shard_count]
                properties:
                  shard_count: {type: integer, format: int64}
        default: {$ref: "#/components/responses/Error"}

  /v1/consumers/{group}/seek:
    parameters:
      - $ref: "#/components/parameters/ConsumerGroup"
      - $ref: "#/components/parameters/ConsumerGroupName"
    post:
      tags: [Consumers]
      operationId: seekConsumerGroup
      summary: Set the offsets of a consumer group without members
      description: Creates the consumer group if it does not exist.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Seek"}
            example: {stream: app, since: 2h}
      responses:
        "200":
          description: The new offset of each shard.
          content:
            application/json:
              schema:
                type: object
                required: [offsets]
                properties:
                  offsets:
                    type: array
                    items:
                      type: object
                      required: [stream, shard, offset]
                      properties:
                        stream: {type: string}
                        shard: {type: integer, format: int64}
                        previous_offset:
                          type: integer
                          format: int64
                          description: Absent without an earlier commit.
                        offset: {type: integer, format: int64}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Alerts

  /v1/alerts:
    get:
      tags: [Alerts]
      operationId: listAlerts
      summary: List alert rules
      parameters:
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: The rules by name, with at most 10 series each.
          content:
            application/json:
              schema:
                type: object
                required: [rules]
                properties:
                  rules: {type: array, items: {$ref: "#/components/schemas/Alert"}}
                  more: {$ref: "#/components/schemas/More"}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Alerts]
      operationId: createAlert
      summary: Create an alert rule
      description: Requires `name`, and either `streams` or `logql`.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AlertRequest"}
            example:
              {name: errors, streams: [app], query: "level:error", above: 0, notify: [oncall]}
      responses:
        "200":
          description: The rule.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Alert"}
        default: {$ref: "#/components/responses/Error"}

  /v1/alerts/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Alerts]
      operationId: getAlert
      summary: Describe an alert rule
      responses:
        "200":
          description: The rule.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Alert"}
        default: {$ref: "#/components/responses/Error"}
    patch:
      tags: [Alerts]
      operationId: changeAlert
      summary: Change, mute or pause an alert rule
      description: Absent members keep their values, and `null` resets one. The name cannot change.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AlertRequest"}
            example: {mute: 2h}
      responses:
        "200":
          description: The changed rule.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Alert"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Alerts]
      operationId: deleteAlert
      summary: Delete an alert rule
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/alerts/{name}/history:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Alerts]
      operationId: getAlertHistory
      summary: List the events of an alert rule
      parameters:
        - name: limit
          in: query
          description: The number of events, up to 1,000.
          schema: {type: integer, format: int64}
      responses:
        "200":
          description: The events, newest first.
          content:
            application/json:
              schema:
                type: object
                required: [events]
                properties:
                  events: {type: array, items: {$ref: "#/components/schemas/AlertEvent"}}
        default: {$ref: "#/components/responses/Error"}

  /v1/alerts/-/backtest:
    post:
      tags: [Alerts]
      operationId: backtestAlert
      summary: Evaluate an unsaved rule on past records
      description: The default range is the last week.
      parameters:
        - $ref: "#/components/parameters/Since"
        - $ref: "#/components/parameters/Until"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AlertRequest"}
            example: {streams: [app], query: "level:error | stats count() by host", above: 10}
      responses:
        "200":
          description: When the rule would have fired.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Backtest"}
        default: {$ref: "#/components/responses/Error"}

  /v1/alerts/-/restriction:
    put:
      tags: [Alerts]
      operationId: restrictAlerts
      summary: Restrict who may store rules
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Restriction"}
            example: {allow: null}
      responses:
        "200":
          description: The restriction is in effect.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ExcludedRules"}
        default: {$ref: "#/components/responses/Error"}

  /v1/receivers:
    get:
      tags: [Alerts]
      operationId: listReceivers
      summary: List the receivers of notifications
      responses:
        "200":
          description: The receivers. Only administrators see the restrictions.
          content:
            application/json:
              schema:
                type: object
                required: [receivers]
                properties:
                  receivers:
                    type: array
                    items:
                      type: object
                      required: [name, kind]
                      properties:
                        name: {type: string}
                        kind: {type: string, enum: [alertmanager, webhook, slack]}
                        allow:
                          type: array
                          items: {type: string}
                          description: The users and roles that may notify it.
                  rule_owners:
                    type: array
                    items: {type: string}
                    description: The users and roles that may store rules.
        default: {$ref: "#/components/responses/Error"}

  /v1/receivers/{name}/restriction:
    parameters:
      - $ref: "#/components/parameters/Name"
    put:
      tags: [Alerts]
      operationId: restrictReceiver
      summary: Restrict who may notify a receiver
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Restriction"}
            example: {allow: [sre]}
      responses:
        "200":
          description: The restriction is in effect.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ExcludedRules"}
        default: {$ref: "#/components/responses/Error"}

  /metrics/logs:
    get:
      tags: [Alerts]
      operationId: getLogMetrics
      summary: Scrape the metrics from logs
      responses:
        "200":
          description: Prometheus's text format.
          content: {text/plain: {}}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Configuration

  /v1/policies:
    get:
      tags: [Configuration]
      operationId: listPolicies
      summary: List stream policies
      parameters:
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: The stream policies that the caller may see.
          content:
            application/json:
              schema:
                type: object
                required: [policies]
                properties:
                  policies: {type: array, items: {$ref: "#/components/schemas/Policy"}}
                  more: {$ref: "#/components/schemas/More"}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Configuration]
      operationId: createPolicy
      summary: Create a stream policy
      description: Fails with 409 if it exists.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Policy"}
            example: {name: k8s-*, retention: 14d}
      responses:
        "200":
          description: The stream policy.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Policy"}
        default: {$ref: "#/components/responses/Error"}

  /v1/policies/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Configuration]
      operationId: getPolicy
      summary: Describe a stream policy
      responses:
        "200":
          description: The stream policy.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Policy"}
        default: {$ref: "#/components/responses/Error"}
    put:
      tags: [Configuration]
      operationId: putPolicy
      summary: Create or replace a stream policy
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Policy"}
            example: {shard_count: 2, retention: 30d, retention_bytes: null, evict: never}
      responses:
        "200":
          description: The stream policy.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Policy"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Configuration]
      operationId: deletePolicy
      summary: Delete a stream policy
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/ingest_rules:
    get:
      tags: [Configuration]
      operationId: listIngestRules
      summary: List ingest rules
      parameters:
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: The ingest rules that the caller may see.
          content:
            application/json:
              schema:
                type: object
                required: [ingest_rules]
                properties:
                  ingest_rules: {type: array, items: {$ref: "#/components/schemas/IngestRule"}}
                  more: {$ref: "#/components/schemas/More"}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Configuration]
      operationId: createIngestRule
      summary: Create an ingest rule
      description: Fails with 409 if it exists.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/IngestRule"}
            example: {name: quiet, streams: [app], query: "level:debug", drop: true}
      responses:
        "200":
          description: The ingest rule.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/IngestRule"}
        default: {$ref: "#/components/responses/Error"}

  /v1/ingest_rules/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Configuration]
      operationId: getIngestRule
      summary: Describe an ingest rule
      responses:
        "200":
          description: The ingest rule.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/IngestRule"}
        default: {$ref: "#/components/responses/Error"}
    put:
      tags: [Configuration]
      operationId: putIngestRule
      summary: Create or replace an ingest rule
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/IngestRule"}
            example: {streams: [app*], query: "level:debug", drop: true}
      responses:
        "200":
          description: The ingest rule.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/IngestRule"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Configuration]
      operationId: deleteIngestRule
      summary: Delete an ingest rule
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/searches:
    get:
      tags: [Configuration]
      operationId: listSearches
      summary: List saved searches
      parameters:
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: The saved searches that the caller may see.
          content:
            application/json:
              schema:
                type: object
                required: [searches]
                properties:
                  searches: {type: array, items: {$ref: "#/components/schemas/Search"}}
                  more: {$ref: "#/components/schemas/More"}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Configuration]
      operationId: createSearch
      summary: Create a saved search
      description: Fails with 409 if it exists.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Search"}
            example: {name: slow, streams: [shop-*], query: took>500ms}
      responses:
        "200":
          description: The saved search.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Search"}
        default: {$ref: "#/components/responses/Error"}

  /v1/searches/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Configuration]
      operationId: getSearch
      summary: Describe a saved search
      responses:
        "200":
          description: The saved search.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Search"}
        default: {$ref: "#/components/responses/Error"}
    put:
      tags: [Configuration]
      operationId: putSearch
      summary: Create or replace a saved search
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Search"}
            example: {owner: "", streams: [shop-*], query: took>1s, description: Slow requests}
      responses:
        "200":
          description: The saved search.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Search"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Configuration]
      operationId: deleteSearch
      summary: Delete a saved search
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/searches/{owner}/{name}:
    parameters:
      - {name: owner, in: path, required: true, schema: {type: string}}
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Configuration]
      operationId: getOwnedSearch
      summary: Describe a user's saved search
      responses:
        "200":
          description: The saved search.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Search"}
        default: {$ref: "#/components/responses/Error"}
    put:
      tags: [Configuration]
      operationId: putOwnedSearch
      summary: Create or replace a user's saved search
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Search"}
            example: {streams: [shop-*], query: took>1s, since: 1h, columns: [took], private: true}
      responses:
        "200":
          description: The saved search.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Search"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Configuration]
      operationId: deleteOwnedSearch
      summary: Delete a user's saved search
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/settings:
    get:
      tags: [Configuration]
      operationId: listSettings
      summary: List the cluster settings
      parameters:
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: The settings that have been set. All others have their default.
          content:
            application/json:
              schema:
                type: object
                required: [settings]
                properties:
                  settings: {type: array, items: {$ref: "#/components/schemas/Setting"}}
                  more: {$ref: "#/components/schemas/More"}
        default: {$ref: "#/components/responses/Error"}

  /v1/settings/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    put:
      tags: [Configuration]
      operationId: putSetting
      summary: Change a cluster setting
      description: Requires an administrator.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Setting"}
            example: {value: 3d}
      responses:
        "200":
          description: The setting.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Setting"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Configuration]
      operationId: resetSetting
      summary: Give a cluster setting its default
      description: Fails with 404 if it was not set. Requires an administrator.
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/markers:
    get:
      tags: [Configuration]
      operationId: listMarkers
      summary: List the objects that `logctl apply` manages
      parameters:
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: A marker for each such object that the caller may change.
          content:
            application/json:
              schema:
                type: object
                required: [markers]
                properties:
                  markers: {type: array, items: {$ref: "#/components/schemas/Document"}}
                  more: {$ref: "#/components/schemas/More"}
        default: {$ref: "#/components/responses/Error"}

  /v1/markers/{list}/{name}:
    parameters:
      - {name: list, in: path, required: true, schema: {type: string}}
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Configuration]
      operationId: getMarker
      summary: Find the set that manages an object
      responses:
        "200":
          description: The marker. Its name has the form `alerts/errors`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Document"}
        default: {$ref: "#/components/responses/Error"}

  /v1/markers/{list}/{owner}/{name}:
    parameters:
      - {name: list, in: path, required: true, schema: {type: string}}
      - {name: owner, in: path, required: true, schema: {type: string}}
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Configuration]
      operationId: getOwnedMarker
      summary: Find the set that manages a user's saved search
      responses:
        "200":
          description: The marker. Its name has the form `searches/ada/slow`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Document"}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Users

  /v1/users:
    get:
      tags: [Users]
      operationId: listUsers
      summary: List users
      responses:
        "200":
          description: The users. Only administrators see others than themselves.
          content:
            application/json:
              schema:
                type: object
                required: [users]
                properties:
                  users: {type: array, items: {$ref: "#/components/schemas/User"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Users]
      operationId: createUser
      summary: Add a user
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NewUser"}
            example: {name: shop, permissions: [{permission: write, names: shop-*}]}
      responses:
        "200":
          description: The user's first key.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NewKey"}
        default: {$ref: "#/components/responses/Error"}

  /v1/users/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    patch:
      tags: [Users]
      operationId: changeUser
      summary: Change the permissions or quotas of a user
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AccessRequest"}
            example: {write_rate: 10MiB/s, search_cpu_percent: 50, max_shards: 100}
      responses:
        "200":
          description: The changed user.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/User"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Users]
      operationId: deleteUser
      summary: Remove a user
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/users/{name}/keys:
    parameters:
      - $ref: "#/components/parameters/Name"
    post:
      tags: [Users]
      operationId: createKey
      summary: Add a key
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/KeyRequest"}
            example: {ttl: 90d}
      responses:
        "200":
          description: The key.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NewKey"}
        default: {$ref: "#/components/responses/Error"}

  /v1/users/{name}/keys/{number}:
    parameters:
      - $ref: "#/components/parameters/Name"
      - {name: number, in: path, required: true, schema: {type: integer, format: int64}}
    delete:
      tags: [Users]
      operationId: deleteKey
      summary: Revoke a key
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/roles:
    get:
      tags: [Users]
      operationId: listRoles
      summary: List roles
      responses:
        "200":
          description: The roles.
          content:
            application/json:
              schema:
                type: object
                required: [roles]
                properties:
                  roles: {type: array, items: {$ref: "#/components/schemas/Role"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      tags: [Users]
      operationId: createRole
      summary: Add a role
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NewRole"}
            example:
              {name: sre, permissions: [{permission: read, names: "*"}], matches: ["corp:groups=sre"]}
      responses:
        "200":
          description: The role.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Role"}
        default: {$ref: "#/components/responses/Error"}

  /v1/roles/{name}:
    parameters:
      - $ref: "#/components/parameters/Name"
    patch:
      tags: [Users]
      operationId: changeRole
      summary: Change a role
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/RoleRequest"}
            example: {read_rate: 50MiB/s}
      responses:
        "200":
          description: The changed role.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Role"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Users]
      operationId: deleteRole
      summary: Remove a role
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Login

  /v1/whoami:
    get:
      tags: [Login]
      operationId: whoami
      summary: Describe the caller
      responses:
        "200":
          description: The caller.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Caller"}
        default: {$ref: "#/components/responses/Error"}

  /v1/logout:
    post:
      tags: [Login]
      operationId: logout
      summary: End a single sign-on session
      description: Revokes the session's key, and clears the cookie. Keys of local users stay valid.
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/sso:
    get:
      tags: [Login]
      operationId: listProviders
      summary: List the identity providers
      security: []
      responses:
        "200":
          description: The providers that people can log in with.
          content:
            application/json:
              schema:
                type: object
                required: [providers]
                properties:
                  providers:
                    type: array
                    items:
                      type: object
                      required: [name, display_name]
                      properties:
                        name: {type: string}
                        display_name: {type: string}
        default: {$ref: "#/components/responses/Error"}

  /v1/sso/{name}/start:
    parameters:
      - $ref: "#/components/parameters/Name"
    post:
      tags: [Login]
      operationId: startCodeFlow
      summary: Begin a login in a browser
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [redirect_uri]
              properties:
                redirect_uri: {type: string}
            example: {redirect_uri: "https://logs.example.com/"}
      responses:
        "200":
          description: Keep the random values, and navigate to `url`.
          content:
            application/json:
              schema:
                type: object
                required: [url, state, nonce, code_verifier]
                properties:
                  url: {type: string}
                  state: {type: string, description: Stop unless the provider returns this value.}
                  nonce: {type: string}
                  code_verifier: {type: string}
        default: {$ref: "#/components/responses/Error"}

  /v1/sso/{name}/code:
    parameters:
      - $ref: "#/components/parameters/Name"
    post:
      tags: [Login]
      operationId: redeemCode
      summary: Complete a login in a browser
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [code, redirect_uri, nonce, code_verifier]
              properties:
                code: {type: string}
                iss: {type: string, description: Only if the provider has sent it.}
                redirect_uri: {type: string}
                nonce: {type: string}
                code_verifier: {type: string}
      responses:
        "200":
          description: The person. The response sets the session cookie.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Caller"}
        default: {$ref: "#/components/responses/Error"}

  /v1/sso/{name}/device:
    parameters:
      - $ref: "#/components/parameters/Name"
    post:
      tags: [Login]
      operationId: startDeviceFlow
      summary: Begin a login in a terminal
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Empty"}
            example: {}
      responses:
        "200":
          description: The provider's response, as in RFC 8628, section 3.2.
          content:
            application/json:
              schema:
                type: object
                required: [device_code]
                properties:
                  device_code: {type: string}
                  user_code: {type: string}
                  verification_uri: {type: string}
                  verification_uri_complete: {type: string}
                  expires_in: {type: integer, format: int64, description: Seconds.}
                  interval: {type: integer, format: int64, description: Seconds between polls.}
        default: {$ref: "#/components/responses/Error"}

  /v1/sso/{name}/token:
    parameters:
      - $ref: "#/components/parameters/Name"
    post:
      tags: [Login]
      operationId: pollDeviceFlow
      summary: Poll a login in a terminal
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [device_code]
              properties:
                device_code: {type: string}
      responses:
        "200":
          description: >-
            `pending` until the person has confirmed the code, and then the person with
            `connection_string`.
          content:
            application/json:
              schema:
                anyOf:
                  - $ref: "#/components/schemas/PendingLogin"
                  - $ref: "#/components/schemas/Caller"
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Cluster

  /v1/cluster:
    get:
      tags: [Cluster]
      operationId: getCluster
      summary: Describe the nodes and the Raft groups
      parameters:
        - name: resources
          in: query
          description: Unstable. Adds the resource usage of each node.
          schema: {type: boolean}
      responses:
        "200":
          description: The state of the cluster.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Cluster"}
        default: {$ref: "#/components/responses/Error"}

  /v1/nodes/{node}/cordon:
    parameters:
      - {name: node, in: path, required: true, schema: {type: integer, format: int64}}
    put:
      tags: [Cluster]
      operationId: cordonNode
      summary: Let other nodes lead the groups of a node
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Cluster]
      operationId: uncordonNode
      summary: End a cordon
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /v1/nodes/{node}/drain:
    parameters:
      - {name: node, in: path, required: true, schema: {type: integer, format: int64}}
    put:
      tags: [Cluster]
      operationId: drainNode
      summary: Move all replicas off a node
      parameters:
        - name: dry_run
          in: query
          description: Only plans the moves.
          schema: {type: boolean}
      responses:
        "200":
          description: The planned moves, from node to node.
          content:
            application/json:
              schema:
                type: object
                required: [moves]
                properties:
                  moves:
                    type: array
                    items:
                      type: object
                      required: [group, from, to]
                      properties:
                        group: {type: integer, format: int64}
                        from: {type: integer, format: int64}
                        to: {type: integer, format: int64}
        default: {$ref: "#/components/responses/Error"}
    delete:
      tags: [Cluster]
      operationId: undrainNode
      summary: End a drain
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /livez:
    get:
      tags: [Cluster]
      operationId: getLiveness
      summary: Check that the process is alive
      security: []
      responses:
        "200":
          description: It is alive, even if it waits for other nodes.
          content: {text/plain: {}}
        default: {$ref: "#/components/responses/Error"}

  /readyz:
    get:
      tags: [Cluster]
      operationId: getReadiness
      summary: Check that the node is ready
      security: []
      parameters:
        - name: verbose
          in: query
          description: Lists the conditions. Requires credentials.
          schema: {type: boolean}
      responses:
        "200":
          description: The node has caught up and serves users, and every group that it hosts has a leader.
          content: {text/plain: {}}
        "503":
          description: The node is not ready.
          content: {text/plain: {}}
        default: {$ref: "#/components/responses/Error"}

  /trafficz:
    get:
      tags: [Cluster]
      operationId: getTraffic
      summary: Check that a load balancer should send requests to the node
      security: []
      parameters:
        - name: caught_up
          in: query
          description: Also requires that the node has caught up since its start.
          schema: {type: boolean}
        - name: drain_404
          in: query
          description: Returns 404 instead of 503 if the node can complete its running requests.
          schema: {type: boolean}
      responses:
        "200":
          description: The node should get requests.
          content: {text/plain: {}}
        "404":
          description: Only with `drain_404`. The node should get no new requests.
          content: {text/plain: {}}
        "503":
          description: The node is starting, stopping or unfit.
          content: {text/plain: {}}
        default: {$ref: "#/components/responses/Error"}

  /metrics:
    get:
      tags: [Cluster]
      operationId: getMetrics
      summary: Scrape the metrics of this node
      responses:
        "200":
          description: Prometheus's text format. docs/reference/metrics.md lists the metrics.
          content: {text/plain: {}}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Files

  /v1/openapi.yaml:
    get:
      tags: [Files]
      operationId: getOpenApi
      summary: Download this description
      security: []
      responses:
        "200":
          description: The file.
          content: {application/yaml: {}}
        "304": {description: The file still has the ETag in `If-None-Match`.}
        default: {$ref: "#/components/responses/Error"}

  /:
    get:
      tags: [Files]
      operationId: getWebUi
      summary: Open the web UI
      security: []
      responses:
        "200":
          description: The file.
          content: {text/html: {}}
        "304": {description: The file still has the ETag in `If-None-Match`.}
        default: {$ref: "#/components/responses/Error"}

  /ui/{directory}/{name}:
    parameters:
      - {name: directory, in: path, required: true, schema: {type: string}}
      - $ref: "#/components/parameters/Name"
    get:
      tags: [Files]
      operationId: getWebUiFile
      summary: Download a file of the web UI
      description: Unstable.
      security: []
      responses:
        "200":
          description: The file.
          content: {text/javascript: {}, text/css: {}, image/svg+xml: {}}
        "304": {description: The file still has the ETag in `If-None-Match`.}
        default: {$ref: "#/components/responses/Error"}

  # ---------------------------------------------------------------- Other protocols

  /v1/logs:
    post: &otlp
      tags: [Other protocols]
      summary: Append OpenTelemetry logs
      description: docs/reference/http-api.md describes how they map to streams and records.
      externalDocs:
        url: https://opentelemetry.io/docs/specs/otlp/#otlphttp
      responses:
        default: {description: As the protocol specifies.}
  /otlp/v1/logs: {post: *otlp}

  /loki/api/v1/push:
    post: &loki_push
      tags: [Other protocols]
      summary: Append with Loki's protocol
      description: docs/reference/http-api.md lists the differences from Loki.
      externalDocs:
        url: https://grafana.com/docs/loki/latest/reference/loki-http-api/#ingest-logs
      responses:
        default: {description: As the protocol specifies.}
  /api/prom/push: {post: *loki_push}

  /loki/api/v1/query:
    get: &loki_read
      tags: [Other protocols]
      summary: Read with Loki's protocol
      description: docs/guides/loki.md lists the supported parameters.
      externalDocs:
        url: https://grafana.com/docs/loki/latest/reference/loki-http-api/
      responses:
        default: {description: As the protocol specifies.}
    post: *loki_read
  /loki/api/v1/query_range: {get: *loki_read, post: *loki_read}
  /loki/api/v1/tail: {get: *loki_read}
  /loki/api/v1/labels: {get: *loki_read, post: *loki_read}
  /loki/api/v1/label: {get: *loki_read}
  /loki/api/v1/series: {get: *loki_read, post: *loki_read}
  /loki/api/v1/index/stats: {get: *loki_read, post: *loki_read}
  /loki/api/v1/index/volume: {get: *loki_read, post: *loki_read}
  /loki/api/v1/index/volume_range: {get: *loki_read, post: *loki_read}
  /loki/api/v1/detected_labels: {get: *loki_read, post: *loki_read}
  /loki/api/v1/detected_fields: {get: *loki_read, post: *loki_read}
  /loki/api/v1/patterns: {get: *loki_read}
  /loki/api/v1/status/buildinfo: {get: *loki_read}

  /loki/api/v1/label/{name}/values:
    parameters:
      - $ref: "#/components/parameters/Name"
    get: *loki_read
    post: *loki_read

  /loki/api/v1/detected_field/{name}/values:
    parameters:
      - $ref: "#/components/parameters/Name"
    get: *loki_read
    post: *loki_read

  /es/{path}:
    parameters:
      - name: path
        in: path
        required: true
        description: Any number of segments, such as `_bulk` or `app/_doc`.
        schema: {type: string}
    post: &elasticsearch
      tags: [Other protocols]
      summary: Append with Elasticsearch's protocol
      description: docs/inputs.md lists the supported requests.
      externalDocs:
        url: https://www.elastic.co/guide/en/elasticsearch/reference/current/docs-bulk.html
      responses:
        default: {description: As the protocol specifies.}
    put: *elasticsearch
    get: *elasticsearch

components:
  securitySchemes:
    basic:
      type: http
      scheme: basic
      description: The user's name, and a key as the password.
    bearer:
      type: http
      scheme: bearer
      description: A key (`lgn_...`), or a JWT of a configured identity provider.

  parameters:
    Name:
      name: name
      in: path
      required: true
      description: The name of the object.
      schema: {type: string}
    Partial:
      name: partial
      in: query
      description: >-
        Leaves out unavailable shards, and names them in a `warning`. Cannot be combined with
        `follow`, `cursor`, `after`, `group` or server-sent events.
      schema: {type: boolean}
    Stream:
      name: stream
      in: path
      required: true
      description: The name of one stream.
      schema: {type: string}
    Streams:
      name: stream
      in: path
      required: true
      description: Names and patterns, separated by commas, such as `app-*,web`.
      schema: {type: string}
    ConsumerGroup:
      name: group
      in: path
      required: true
      description: The name of the consumer group, or `-` to use the parameter `name`.
      schema: {type: string}
    ConsumerGroupName:
      name: name
      in: query
      description: >-
        Replaces `-` in the path. Use it if the name contains `/` or is `..`, because proxies
        rewrite such paths.
      schema: {type: string}
    Query:
      name: query
      in: query
      description: >-
        A filter (docs/query.md) and optional stages (docs/pipelines.md), such as `level:error | top
        5 host`.
      schema: {type: string}
    Since:
      name: since
      in: query
      description: The start of the time range, as an age such as `1h`, or a time.
      schema: {type: string}
    Until:
      name: until
      in: query
      description: The end of the time range, in the same form as `since`.
      schema: {type: string}
    RangeBy:
      name: range_by
      in: query
      description: The timestamp to which `since` and `until` apply.
      schema: {type: string, enum: [event-time, append-time], default: event-time}
    TimeZone:
      name: tz
      in: query
      description: >-
        The zone for intervals and for times without one, such as `Europe/Berlin` or `-03:30`.
      schema: {type: string, default: UTC}
    Shard:
      name: shard
      in: query
      description: Only this shard of a single stream.
      schema: {type: integer, format: int64}
    After:
      name: after
      in: query
      description: Continues a list after this ID or name.
      schema: {type: string}
    Tenant:
      name: X-Scope-OrgID
      in: header
      description: The tenant, as in Loki (docs/guides/loki.md).
      schema: {type: string}

  responses:
    Done:
      description: The change is applied.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Empty"}
    Error:
      description: |
        The request has failed. Handle an unknown code by its status.

        | status | codes | meaning |
        |---|---|---|
        | 400 | `invalid_argument` | the request is invalid |
        | 401 | `unauthenticated` | credentials are missing or invalid |
        | 403 | `permission_denied` | the message shows how to grant the permission |
        | 404 | `not_found` | the object or the path does not exist |
        | 405 | `invalid_argument` | `Allow` lists the methods of the path |
        | 409 | `already_exists`, `conflict` | the name is taken, or the object is in use |
        | 409 | `out_of_sequence`, `unknown_producer`, `producer_fenced` | the producer cannot append |
        | 409 | `offset_mismatch`, `history_diverged` | the log differs from what the client expects |
        | 410 | `trimmed`, `offset_out_of_range` | the offset is outside the shard |
        | 413 | `too_large` | the body or the result is too large |
        | 415 | `unsupported_media_type` | the media type or the encoding is not supported |
        | 429 | `overloaded`, `too_many_files` | a limit or a quota is exceeded; retry |
        | 500 | `corrupt`, `io` | stored data cannot be read |
        | 500 | `internal`, `protocol`, `locked` | an unexpected failure in the node |
        | 501 | `unsupported` | a node lacks the feature, or an upgrade is not finalized |
        | 503 | `unavailable`, `not_leader`, `shutting_down`, `canceled`, `timeout` | retry |
        | 503 | `no_space`, `clock_skew`, `halted` | a disk, a clock or a group needs repair |
        | 504 | `unknown_outcome` | the append or change may or may not have been applied |
      headers:
        Retry-After:
          description: With status 429 and 503, the seconds to wait.
          schema: {type: integer}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Error"}

  schemas:
    Empty: {type: object, properties: {}}

    Error:
      type: object
      required: [error, code]
      properties:
        error: {type: string, description: "A message for people, which may change."}
        code: {type: string, description: A stable code for programs.}
        appended_records:
          type: integer
          format: int64
          description: The records that were stored before an append failed.
      examples:
        - {error: "stream 'app' does not exist", code: not_found}

    More:
      description: The list is incomplete. Continue with the parameter `after`.
      type: boolean

    Labels:
      type: object
      additionalProperties: {type: string}

    Bytes:
      description: Text, or an object if the data is not valid UTF-8.
      type: [object, string, "null"]
      required: [base64]
      properties:
        base64: {type: string}

    Appended:
      type: object
      required: [records, positions]
      properties:
        records: {type: integer, format: int64, description: The number of stored records.}
        positions:
          description: Runs of consecutive offsets.
          type: array
          items:
            type: object
            required: [shard, offset, records]
            properties:
              shard: {type: integer, format: int64}
              offset: {type: integer, format: int64, description: That of the first record.}
              records: {type: integer, format: int64}
        dropped:
          type: integer
          format: int64
          description: Records that ingest rules have discarded.
        duplicate: {type: boolean, description: An earlier attempt has already stored the records.}
      examples:
        - {records: 2, positions: [{shard: 3, offset: 0, records: 2}]}

    ReadLine:
      description: >-
        One line of a read. If the read fails after it has begun, the last line is an error, and the
        connection is closed without completing the response.
      anyOf:
        - $ref: "#/components/schemas/Record"
        - $ref: "#/components/schemas/Cursor"
        - $ref: "#/components/schemas/Notice"
        - $ref: "#/components/schemas/Error"
        - $ref: "#/components/schemas/Row"

    Record:
      type: object
      required: [stream, shard, offset, append_time, event_time, level, msg, key, fields]
      properties:
        stream: {type: string}
        shard: {type: integer, format: int64}
        offset: {type: integer, format: int64}
        append_time: {type: string, format: date-time, description: From the leader's clock.}
        event_time:
          type: [string, integer]
          description: >-
            The producer's timestamp in RFC 3339. After the year 9999, Unix time in milliseconds.
        event_nanos:
          type: integer
          format: int64
          description: Nanoseconds after `event_time`, from Loki or OTLP.
        origin:
          type: string
          description: Opaque. Tells LogQL how the record was parsed, and who set its level.
        level:
          type: [string, "null"]
          enum: [trace, debug, info, notice, warn, error, critical, alert, fatal, null]
        msg: {$ref: "#/components/schemas/Bytes", description: Null for a Kafka tombstone.}
        key: {$ref: "#/components/schemas/Bytes"}
        fields: {type: object, additionalProperties: {$ref: "#/components/schemas/FieldValue"}}
        derived:
          description: >-
            Unstable. What a query sees in the record, and the fields that identify its source.
          type: object
          required: [fields, message, source]
          properties:
            fields: {$ref: "#/components/schemas/Pairs"}
            message: {$ref: "#/components/schemas/Pairs"}
            source: {$ref: "#/components/schemas/Pairs"}
            message_member: {type: string, description: The member of a JSON line that is its message.}
      examples:
        - stream: app
          shard: 3
          offset: 0
          append_time: "2026-12-21T10:00:00.031207Z"
          event_time: "2026-12-21T10:00:00.027000Z"
          level: error
          msg: payment failed
          key: null
          fields: {host: web1, ms: "950"}

    FieldValue:
      description: An array if the record repeats the name of the field.
      anyOf:
        - $ref: "#/components/schemas/Bytes"
        - {type: array, items: {$ref: "#/components/schemas/Bytes"}}

    Pairs:
      description: A list of `[name, value]`.
      type: array
      items: {type: array, items: {$ref: "#/components/schemas/Bytes"}}

    Row:
      description: A row of a pipeline's table, by column. Its values are never objects.
      type: object
      additionalProperties: {type: [string, number, "null"]}
      examples:
        - {host: web1, count: 76}

    Cursor:
      type: object
      required: [cursor]
      properties:
        cursor: {type: string, description: An opaque position in all shards of a read.}

    Notice:
      description: A line about the read itself. It has one member.
      type: object
      properties:
        gap:
          description: Records that could not be returned.
          type: object
          required: [stream, shard, from, to, reason]
          properties:
            stream: {type: string}
            shard: {type: integer, format: int64}
            from: {type: integer, format: int64}
            to: {type: integer, format: int64}
            reason:
              type: string
              description: An error code, such as `trimmed`, `corrupt` or `io`.
        warning: {$ref: "#/components/schemas/Warning"}
        summary:
          type: object
          required: [records, columns, hints]
          properties:
            records:
              type: integer
              format: int64
              description: The records that the stages received.
            columns:
              type: array
              items:
                type: object
                required: [name, type]
                properties:
                  name: {type: string}
                  type: {type: string, enum: [text, number, time]}
            step_ms:
              type: integer
              format: int64
              description: The interval, if `stats` groups by time.
            hints:
              type: array
              items: {type: string}
              description: Probable mistakes in the query.
        progress:
          description: Unstable.
          type: object
          properties:
            percent: {type: number}
            back_to_ms:
              type: integer
              format: int64
              description: The append time that a reverse read has reached.

    CountLine:
      type: object
      description: Has `records`, except for the `warning` that ends a partial result.
      properties:
        records: {type: integer, format: int64}
        value:
          type: [string, "null"]
          description: With one key in `by`. Null stands for the records without it.
        values:
          type: object
          additionalProperties: {type: [string, "null"]}
          description: With several keys in `by`. The interval is named `_time`.
        others: {type: boolean, description: This line counts the values that are not listed.}
        error_max:
          type: integer
          format: int64
          description: The largest possible error, if there were too many values for an exact count.
        numbers:
          type: integer
          format: int64
          description: >-
            With `of`, the records that have a numeric value. The following members describe these
            values.
        sum: {type: [number, "null"]}
        avg: {type: [number, "null"]}
        min: {type: number}
        p50: {type: number}
        p90: {type: number}
        p99: {type: number}
        max: {type: number}
        rounded: {type: boolean, description: Numbers with more than 15 digits were rounded.}
        warning: {$ref: "#/components/schemas/Warning"}
      examples:
        - {value: web1, records: 76}

    Warning:
      description: The result is approximate or incomplete.
      type: object
      required: [message]
      properties:
        message: {type: string}
        missing_shards:
          description: With `partial`, up to 1,000 of the unavailable shards, as `STREAM/SHARD`.
          type: array
          items: {type: string}
        missing_shard_count: {type: integer, format: int64}

    Chart:
      type: object
      required: [step_ms, complete, rows]
      properties:
        step_ms: {type: integer, format: int64}
        complete:
          type: boolean
          description: False if records were left uncounted, or the counts are approximate.
        warning: {$ref: "#/components/schemas/Warning"}
        error_max:
          type: integer
          format: int64
          description: The largest possible error of a count.
        rows:
          description: The intervals that have records.
          type: array
          items:
            type: object
            required: [time]
            properties:
              time: {type: string, format: date-time}
              levels: {type: object, additionalProperties: {type: integer, format: int64}}
              values: {type: object, additionalProperties: {type: integer, format: int64}}
              others:
                type: integer
                format: int64
                description: Records with a less frequent value.
              none: {type: integer, format: int64, description: Records without the field.}

    StreamSettings:
      description: Give a setting either as text or in milliseconds. Null removes a limit.
      type: object
      properties:
        shard_count: {type: integer, format: int64, description: It can only grow.}
        retention:
          type: [string, "null"]
          description: The age at which records are deleted, such as `30d` or `30min`, but not `30m`; or `forever`.
        retention_ms: {type: [integer, "null"], format: int64}
        retention_bytes:
          type: [integer, string, "null"]
          description: Such as `100GiB`, or `unlimited`. A size below 1 MiB requires a unit.
        local_retention:
          type: [string, "null"]
          description: The age at which records are offloaded, forever or off (docs/operating/tiering.md).
        local_retention_ms: {type: [integer, "null"], format: int64}
        evict:
          type: [string, "null"]
          description: When a full disk may delete records, such as `after:6h`, or `never`.
        evict_after_ms: {type: [integer, "null"], format: int64}
        divert:
          type: [string, "null"]
          description: Whether pushes may avoid a dead shard, `pushes` or `never` (docs/concepts/streams.md).

    NewStream:
      type: object
      allOf: [{$ref: "#/components/schemas/StreamSettings"}]
      properties:
        compact:
          type: boolean
          description: Keeps the newest record of each key. Excludes a retention.

    Stream:
      description: >-
        `records`, `bytes`, `appended_records`, `last_append` and `tier` appear in a list with
        `counters=true`, unless a shard is unavailable.
      type: object
      required: [name, id, shard_count, created]
      properties:
        name: {type: string}
        id: {type: integer, format: int64}
        shard_count: {type: integer, format: int64}
        created: {type: string, format: date-time}
        retention_ms: {type: integer, format: int64, description: Absent if unlimited.}
        retention_bytes: {type: integer, format: int64, description: Absent if unlimited.}
        evict_after_ms:
          type: integer
          format: int64
          description: Absent if records are never evicted.
        local_retention_ms:
          type: [integer, "null"]
          format: int64
          description: Absent if the stream is not tiered. Null means forever.
        divert: {type: string, description: Is `pushes` if they may avoid a dead shard. Absent means never.}
        topic: {type: boolean, description: The stream counts as a Kafka topic.}
        config:
          type: object
          additionalProperties: {type: string}
          description: Kafka's topic settings.
        pending: {$ref: "#/components/schemas/PendingDeletion"}
        records: {type: integer, format: int64}
        bytes: {type: integer, format: int64, description: "Local, before compression."}
        appended_records: {type: integer, format: int64, description: Since the stream was created.}
        last_append: {type: string, format: date-time}
        tier: {$ref: "#/components/schemas/Tier"}
        shards: {type: array, items: {$ref: "#/components/schemas/Shard"}}
      examples:
        - {name: app, id: 1, shard_count: 4, created: "2026-12-21T10:00:00.000000Z"}

    PendingDeletion:
      description: Lower limits that can still be undone. A deleted stream has only `due`.
      type: object
      required: [due]
      properties:
        due: {type: string, format: date-time, description: When it takes effect.}
        retention_ms: {type: integer, format: int64}
        retention_bytes: {type: integer, format: int64}
        records:
          type: integer
          format: int64
          description: About how many records the limits would have deleted when they were set.
        all_records: {type: integer, format: int64, description: How many the stream had then.}

    DeletedStream:
      type: object
      properties:
        name: {type: string, description: "Its name until it is purged, `NAME~ID`."}
        due: {type: string, format: date-time, description: When it is purged.}

    StreamList:
      type: object
      required: [streams]
      properties:
        streams:
          description: Strings only with `names`.
          type: array
          items: {anyOf: [{$ref: "#/components/schemas/Stream"}, {type: string}]}
        total:
          type: integer
          format: int64
          description: With `limit`, the number of matching streams.
        unconfirmed:
          type: boolean
          description: The list may be out of date, because the metadata leader is unreachable.
        epoch:
          type: integer
          format: int64
          description: Unstable. Grows when a stream is created, changed or deleted.
        topics:
          type: array
          items: {type: integer, format: int64}
          description: Unstable. With `names`, the indexes of the topics.
        tiered:
          type: array
          items: {type: integer, format: int64}
          description: Unstable. With `names`, the indexes of the tiered streams.

    Shard:
      type: object
      required: [shard, group]
      properties:
        shard: {type: integer, format: int64}
        group: {type: integer, format: int64, description: The Raft group that stores it.}
        unavailable: {type: string, description: Why the remaining members are absent.}
        start_offset: {type: integer, format: int64}
        end_offset: {type: integer, format: int64, description: The offset of the next record.}
        bytes: {type: integer, format: int64}
        last_append: {type: string, format: date-time}
        producers: {type: integer, format: int64}
        tier: {$ref: "#/components/schemas/Tier"}
        compaction:
          description: See docs/concepts/compaction.md.
          type: object
          required: [compacted_below, removed_records, dirty_bytes]
          properties:
            compacted_below: {type: integer, format: int64}
            removed_records: {type: integer, format: int64}
            dirty_bytes: {type: integer, format: int64}
            last_finished: {type: string, format: date-time}
            running_below: {type: integer, format: int64}
            running_offset: {type: integer, format: int64}

    Tier:
      description: See docs/operating/tiering.md.
      type: object
      required: [offloaded_records, offloaded_bytes, unpublished_bytes]
      properties:
        offloaded_records: {type: integer, format: int64}
        offloaded_bytes: {type: integer, format: int64}
        unpublished_bytes: {type: integer, format: int64}
        unpublished_since: {type: string, format: date-time}

    Lag:
      description: The members are absent if the lag is unknown.
      type: object
      properties:
        lag_records: {type: integer, format: int64}
        lag_ms: {type: integer, format: int64}
        lag_partial: {type: boolean, description: "Some shards have records, but no commit."}

    ConsumerGroup:
      type: object
      allOf: [{$ref: "#/components/schemas/Lag"}]
      required: [name, state, member_count, streams]
      properties:
        name: {type: string}
        state: {type: string, enum: [empty, joining, assigning, reconciling, stable]}
        member_count: {type: integer, format: int64}
        streams: {type: array, items: {type: string}}
        protocol: {type: string, description: Absent without members.}
        last_active: {type: string, format: date-time, description: The last commit or rebalance.}
        members:
          type: array
          items:
            type: object
            required: [id, client, host]
            properties:
              id: {type: string}
              client: {type: string}
              host: {type: string}
              instance: {type: string}
        shards: {type: array, items: {$ref: "#/components/schemas/ConsumerShard"}}

    ConsumerShard:
      type: object
      allOf: [{$ref: "#/components/schemas/Lag"}]
      required: [stream, shard]
      properties:
        stream: {type: string}
        shard: {type: integer, format: int64}
        committed_offset: {type: integer, format: int64}
        member: {type: string, description: The member that reads the shard.}
        start_offset: {type: integer, format: int64}
        end_offset: {type: integer, format: int64}
        unavailable: {type: string, description: Why the range and the lag are absent.}

    Seek:
      description: Requires exactly one of `from`, `since` and `last`.
      type: object
      required: [stream]
      properties:
        stream: {type: string}
        shard: {type: integer, format: int64}
        from: {type: [string, integer], description: "`start`, `end`, or with `shard` an offset."}
        since: {type: string, description: "An append time, such as `2h`."}
        last: {type: integer, format: int64, description: A number of records per shard.}
        dry_run: {type: boolean}

    AlertSettings:
      description: >-
        A rule has one of `above`, `below` and `absent`. Durations have a unit, as in `5m`. Null
        stands for the default.
      type: object
      properties:
        name: {type: string}
        streams: {type: [array, "null"], items: {type: string}, description: Names and patterns.}
        query: {type: [string, "null"], description: "A filter, or a pipeline that aggregates."}
        window: {type: [string, "null"], description: How far back each evaluation looks.}
        above: {type: [number, "null"]}
        below: {type: [number, "null"]}
        absent: {type: [boolean, "null"], description: Fires if no record matches.}
        logql:
          type: [string, "null"]
          description: A metric query that replaces the streams, query, window and condition.
        for:
          type: [string, "null"]
          description: How long the condition must hold before a series fires.
        keep_firing_for:
          type: [string, "null"]
          description: How long it must not hold before a series resolves.
        forget_after: {type: [string, "null"], description: How long a silent source is remembered.}
        every: {type: [string, "null"], description: The time between evaluations.}
        max_delay:
          type: [string, "null"]
          description: Records that arrive later than this are not counted.
        samples:
          type: [integer, "null"]
          format: int64
          description: The number of matching lines in a notification, up to 10.
        notify: {type: [array, "null"], items: {type: string}, description: The receivers.}
        labels: {type: [object, "null"], additionalProperties: {type: string}}
        annotations: {type: [object, "null"], additionalProperties: {type: string}}
        owner:
          type: [string, "null"]
          description: >-
            The user whose permissions apply. A new owner resets `notify`, `viewers`, `samples`, `paused` and
            `mute`, unless the request has them.
        viewers:
          type: [array, "null"]
          items: {type: string}
          description: Users and roles that may also view the rule.
        paused: {type: [boolean, "null"]}

    AlertRequest:
      type: object
      allOf: [{$ref: "#/components/schemas/AlertSettings"}]
      properties:
        mute:
          type: [string, "null"]
          description: Suppresses notifications for this long. Null unmutes.

    Alert:
      type: object
      allOf: [{$ref: "#/components/schemas/AlertSettings"}]
      required: [editable, status]
      properties:
        editable: {type: boolean, description: False if the caller may only view the rule.}
        status:
          type: object
          required:
            [state, last_evaluation, muted_until, error, delivery_error, late_records, firing_count,
            pending_count, series]
          properties:
            state: {type: string, enum: [ok, pending, firing, failing, paused, unknown]}
            last_evaluation: {type: [string, "null"], format: date-time}
            muted_until: {type: [string, "null"], format: date-time}
            error: {type: [string, "null"]}
            delivery_error: {type: [string, "null"]}
            late_records: {type: integer, format: int64}
            firing_count: {type: integer, format: int64}
            pending_count: {type: integer, format: int64}
            series:
              type: array
              items:
                type: object
                required: [labels, state, value, since]
                properties:
                  labels: {$ref: "#/components/schemas/Labels"}
                  state: {type: string, enum: [ok, pending, firing]}
                  value: {type: [number, "null"]}
                  since: {type: [string, "null"], format: date-time}

    AlertEvent:
      type: object
      required: [time, event]
      properties:
        time: {type: string, format: date-time}
        event:
          type: string
          enum:
            [pending, firing, resolved, cleared, failing, recovered, gap, delivered,
            delivery_failed, dropped, changed]
        labels: {$ref: "#/components/schemas/Labels"}
        value: {type: [number, "null"]}
        message: {type: string}

    Backtest:
      type: object
      required:
        [from, to, step_ms, threshold, series, series_omitted, firing, firing_omitted, late_records,
        failed_evaluations, error]
      properties:
        from: {type: string, format: date-time}
        to: {type: string, format: date-time}
        step_ms: {type: integer, format: int64}
        threshold: {type: [number, "null"]}
        series:
          description: Up to 20 series, beginning with those that fired.
          type: array
          items:
            type: object
            required: [labels, points]
            properties:
              labels: {$ref: "#/components/schemas/Labels"}
              points:
                type: array
                items: {type: array, items: {type: [number, "null"]}}
                description: A list of `[milliseconds since 1970, value]`.
        series_omitted: {type: integer, format: int64}
        firing:
          description: The newest 1,000 intervals, oldest first.
          type: array
          items:
            type: object
            required: [labels, from, to, peak]
            properties:
              labels: {$ref: "#/components/schemas/Labels"}
              from: {type: string, format: date-time}
              to:
                type: [string, "null"]
                format: date-time
                description: Null if the series still fires at the end.
              peak: {type: [number, "null"]}
        firing_omitted: {type: integer, format: int64}
        late_records: {type: integer, format: int64}
        failed_evaluations: {type: integer, format: int64}
        error: {type: [string, "null"], description: That of the last failed evaluation.}

    Restriction:
      type: object
      required: [allow]
      properties:
        allow:
          type: [array, "null"]
          items: {type: string}
          description: Users and roles. Null allows everyone.

    ExcludedRules:
      type: object
      required: [excluded_rules]
      properties:
        excluded_rules:
          type: array
          items: {type: string}
          description: Existing rules that the restriction does not allow.

    Document:
      description: >-
        The members that policies, searches, ingest rules, markers and settings share. An object is
        limited to 4 KiB. Responses omit optional members that are empty or false.
      type: object
      properties:
        name: {type: string, description: Required in a POST.}
        id:
          type: string
          readOnly: true
          description: The name, or `OWNER/NAME` for a search that has an owner.
        changed: {type: string, format: date-time, readOnly: true}
        editable: {type: boolean, readOnly: true, description: The caller may change the object.}
        set:
          type: string
          readOnly: true
          description: The set of `logctl apply` that manages the object.

    Policy:
      description: Settings for the streams that match `name`, which may end with `*`.
      type: object
      allOf:
        - $ref: "#/components/schemas/Document"
        - $ref: "#/components/schemas/StreamSettings"

    Setting:
      description: "`streams.undo_window`, `limits.disk_default` or `limits.disk_min` (docs/operating/configuration.md)."
      type: object
      allOf:
        - $ref: "#/components/schemas/Document"
      required: [value]
      properties:
        value: {type: string, description: "Text with a unit, such as `3d` or `20GiB`."}

    IngestRule:
      description: See docs/guides/ingest-rules.md.
      type: object
      allOf: [{$ref: "#/components/schemas/Document"}]
      required: [streams]
      properties:
        streams:
          type: array
          items: {type: string}
          description: Names, or prefixes followed by `*`.
        query: {type: string}
        drop: {type: boolean, description: Discards the matching records.}

    Search:
      description: See docs/guides/sharing.md.
      type: object
      allOf: [{$ref: "#/components/schemas/Document"}]
      required: [streams]
      properties:
        streams: {type: array, items: {type: string}}
        query: {type: string}
        since: {type: string}
        until: {type: string}
        by: {type: string, description: The field by which the chart is grouped.}
        columns: {type: array, items: {type: string}}
        description: {type: string}
        owner:
          type: [string, "null"]
          description: >-
            The caller by default. An administrator can send an empty string for no owner, which is
            returned as null.
        viewers: {type: array, items: {type: string}}
        private: {type: boolean}

    Permission:
      type: object
      required: [permission]
      properties:
        permission: {type: string, enum: [read, write, manage, group, admin, impersonate]}
        names:
          type: string
          description: >-
            A name, or a prefix followed by `*`. Absent if the permission applies to the cluster.

    Access:
      description: Permissions and quotas. In a request, null resets a quota.
      type: object
      properties:
        permissions:
          type: array
          items: {$ref: "#/components/schemas/Permission"}
          description: A request replaces the whole list.
        write_bytes_per_second: {type: [integer, "null"], format: int64}
        read_bytes_per_second: {type: [integer, "null"], format: int64}
        search_cpu_percent: {type: [integer, "null"], format: int64, description: Of one core.}
        max_shards: {type: [integer, "null"], format: int64, description: "The default is 10,000."}

    AccessRequest:
      type: object
      allOf: [{$ref: "#/components/schemas/Access"}]
      properties:
        write_rate:
          type: [string, "null"]
          description: The write quota with a unit, such as `10MiB/s`.
        read_rate: {type: [string, "null"], description: The read quota with a unit.}

    KeyRequest:
      type: object
      properties:
        ttl:
          type: [string, "null"]
          description: The lifetime of the key, such as `90d`. By default it never expires.

    NewUser:
      type: object
      allOf:
        - $ref: "#/components/schemas/AccessRequest"
        - $ref: "#/components/schemas/KeyRequest"
      required: [name]
      properties:
        name: {type: string}

    NewKey:
      type: object
      required: [name, key]
      properties:
        name: {type: string, description: The user.}
        key: {type: string, description: It cannot be shown again.}
        connection_string: {type: string, description: For `logctl login` and the client library.}
        expires: {type: string, format: date-time}

    User:
      type: object
      allOf: [{$ref: "#/components/schemas/Access"}]
      required: [name, keys]
      properties:
        name: {type: string}
        keys:
          type: array
          items:
            type: object
            required: [number, created]
            properties:
              number: {type: integer, format: int64}
              created: {type: string, format: date-time}
              last_used: {type: string, format: date-time, description: To the hour.}
              expires: {type: string, format: date-time}
        provider:
          type: string
          description: Only external users have this and the following members.
        subject: {type: string}
        display_name: {type: string}
        roles: {type: array, items: {type: string}}
        last_login: {type: string, format: date-time}

    RoleRequest:
      type: object
      allOf: [{$ref: "#/components/schemas/AccessRequest"}]
      properties:
        matches:
          type: array
          items: {type: string}
          description: The claims that grant the role, such as `corp:groups=devs`.

    NewRole:
      type: object
      allOf: [{$ref: "#/components/schemas/RoleRequest"}]
      required: [name]
      properties:
        name: {type: string}

    Role:
      type: object
      allOf: [{$ref: "#/components/schemas/Access"}]
      required: [name, matches]
      properties:
        name: {type: string}
        matches: {type: array, items: {type: string}}

    Caller:
      type: object
      required: [user, display_name, admin, permissions]
      properties:
        user: {type: [string, "null"], description: Null if no login is required and none was sent.}
        display_name: {type: [string, "null"]}
        admin: {type: boolean}
        permissions: {type: array, items: {$ref: "#/components/schemas/Permission"}}
        provider: {type: string, description: Only for an external user.}
        roles: {type: array, items: {type: string}, description: Only for an external user.}
        expires: {type: string, format: date-time, description: When the credentials expire.}
        connection_string: {type: string, description: Only at the end of a login in a terminal.}

    PendingLogin:
      type: object
      required: [pending]
      properties:
        pending: {type: string, enum: [authorization_pending, slow_down]}

    Cluster:
      type: object
      required: [cluster, node, version, feature_level, failure_tolerance, warnings, nodes, groups]
      properties:
        cluster: {type: string, description: The ID of the cluster.}
        node: {type: integer, format: int64, description: The responding node.}
        version: {type: string, description: That of the responding node.}
        feature_level: {type: integer, format: int64}
        failure_tolerance:
          type: integer
          format: int64
          description: How many more nodes may fail. Negative if a group has no quorum.
        summary: {type: string, description: The failure tolerance in words.}
        problems:
          type: array
          description: Errors come first.
          items:
            type: object
            required: [code, severity, nodes, hosts, message, remedy]
            properties:
              code: {type: string, description: A section of docs/operating/troubleshooting.md.}
              severity: {type: string, enum: [error, warning]}
              nodes:
                type: array
                description: The nodes to look at. Empty if it concerns the whole cluster.
                items: {type: integer, format: int64}
              hosts: {type: array, description: Their addresses., items: {type: string}}
              message: {type: string}
              remedy: {type: string}
              duration_ms: {type: integer, format: int64, description: Absent if unknown.}
        warnings:
          type: array
          description: The messages of the errors, and of moving replicas.
          items: {type: string}
        backup: {$ref: "#/components/schemas/Backup"}
        nodes: {type: array, items: {$ref: "#/components/schemas/Node"}}
        groups:
          type: array
          items:
            type: object
            required: [group, voter_count, reachable_voters]
            properties:
              group: {type: integer, format: int64}
              leader:
                type: integer
                format: int64
                description: A node. Absent if there is no leader.
              starting: {type: boolean, description: The group was added recently.}
              voter_count: {type: integer, format: int64}
              reachable_voters: {type: integer, format: int64}

    Node:
      type: object
      allOf: [{$ref: "#/components/schemas/NodeResources"}]
      required: [node, address, draining, reachable]
      properties:
        node: {type: integer, format: int64}
        address: {type: string}
        zone: {type: string}
        draining: {type: boolean}
        cordoned: {type: boolean}
        reachable: {type: boolean}
        state: {type: string, description: "For display: `ok`, or the worst problem."}
        error:
          type: string
          description: Why the node is unreachable. The following members are then absent.
        group_count: {type: integer, format: int64}
        leader_count: {type: integer, format: int64}
        lag_entries: {type: integer, format: int64}
        percent_rebuilt: {type: number, description: While the node copies logs from others.}
        disk_free_bytes: {type: integer, format: int64}
        disk_full: {type: boolean}
        clock_offset_ms:
          type: integer
          format: int64
          description: Positive if it is ahead of the other nodes.
        insecure: {type: boolean, description: It accepts unauthenticated clients.}
        unauthenticated_connections: {type: integer, format: int64}
        uptime_ms: {type: integer, format: int64}
        version: {type: string}
        max_feature_level: {type: integer, format: int64}
        backup: {$ref: "#/components/schemas/Backup"}
        certificate:
          type: object
          required: [remaining_ms, valid]
          properties:
            remaining_ms: {type: integer, format: int64}
            valid: {type: boolean}
            error: {type: string}

    NodeResources:
      description: Unstable. Only with `resources=true`.
      type: object
      properties:
        groups_left: {type: integer, format: int64, description: While the node is draining.}
        disk_bytes: {type: integer, format: int64}
        disk_accounts:
          type: object
          required: [live_bytes, backlog_bytes, reclaimable_bytes, temporary_bytes]
          properties:
            live_bytes: {type: integer, format: int64}
            backlog_bytes: {type: integer, format: int64}
            reclaimable_bytes: {type: integer, format: int64}
            temporary_bytes: {type: integer, format: int64}
        disk_limit:
          type: object
          required: [limit_bytes, used_bytes]
          properties:
            limit_bytes: {type: integer, format: int64}
            used_bytes: {type: integer, format: int64}
            warning: {type: string}
        resident_bytes: {type: integer, format: int64}
        cpu_ms: {type: integer, format: int64}
        connections: {type: integer, format: int64}
        appended_records: {type: integer, format: int64}
        appended_bytes: {type: integer, format: int64}
        pools:
          description: See docs/reference/limits.md.
          type: array
          items:
            type: object
            required: [name, unit, capacity, used, waiting, waits, refusals]
            properties:
              name: {type: string}
              unit: {type: string, enum: [bytes, slots]}
              capacity: {type: integer, format: int64}
              used: {type: integer, format: int64}
              waiting: {type: integer, format: int64}
              waits: {type: integer, format: int64}
              refusals: {type: integer, format: int64}

    Backup:
      description: Only with the setting `backup.url`.
      type: object
      required: [url, interval_ms, exists, age_ms]
      properties:
        url: {type: string}
        interval_ms: {type: integer, format: int64}
        exists: {type: boolean, description: A complete backup exists.}
        age_ms: {type: integer, format: int64}
        missing: {type: string, description: Why the newest backup is incomplete.}
        error: {type: string}
        progress: {type: string}
