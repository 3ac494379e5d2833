openapi: 3.1.0
info:
  title: Segue management API
  version: "1"
  description: |
    The part of RabbitMQ's management API that existing tools use, and Segue's own resources.
    Percent-encode each path segment: the virtual host `/` is `%2F`.

    A list is an array. With the `page` parameter it is a Page object, whose `items` are that array.

    A caller needs the tag `management` or a higher role. Connections, channels, consumers and publishers cover all
    routers that answer within 2 seconds. The response header `Segue-Missing-Routers` names the other routers that may
    be running, separated by commas. Administrators and monitoring users see all clients, and other users see their
    own.
servers:
  - url: .
    description: The directory of this document, which is /api unless a path prefix precedes it.
security:
  - basic: []
  - bearer: []
paths:
  /overview:
    get:
      summary: Get the cluster's totals, rates and alarms
      description: >-
        The totals omit nodes that are down. A publish counts once, however many queues it reaches.
        Connections and channels cover all routers. Listeners are those of the answering router.
        A user without the tag `monitoring` or `administrator` gets only the counts of their own virtual hosts and
        connections, also for nodes and routers. A publish then counts once for each queue. Those counts can be 1 second
        old for every 2,000 queues, and at most 30 seconds.
      parameters:
        - name: members
          in: query
          schema: {type: boolean}
          description: Adds `nodes` and `routers`, as of the same moment as the alarms.
        - name: shards
          in: query
          schema: {type: boolean}
          description: Adds `shards` and `balance_advice`, as of the same moment as the alarms.
      responses:
        "200": {$ref: "#/components/responses/Overview"}
        default: {$ref: "#/components/responses/Error"}
  /auth:
    get:
      summary: Get the console's settings for single sign-on
      security: []
      responses:
        "200": {$ref: "#/components/responses/Table"}
  /version:
    get:
      summary: Get the version of RabbitMQ whose API Segue implements
      security: []
      responses:
        "200": {$ref: "#/components/responses/Version"}
  /whoami:
    get:
      summary: Get the logged-in user
      responses:
        "200": {$ref: "#/components/responses/WhoAmI"}
        default: {$ref: "#/components/responses/Error"}
  /rights:
    get:
      summary: List the logged-in user's rights in each virtual host
      description: Segue only. A right is listed if the user's permissions grant it on some possible name.
      responses:
        "200": {$ref: "#/components/responses/RightsList"}
        default: {$ref: "#/components/responses/Error"}
  /rights/{vhost}/{name}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List the logged-in user's rights on a queue or exchange
      description: Segue only. The list has one entry. The object need not exist.
      responses:
        "200": {$ref: "#/components/responses/RightsList"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/alarms:
    get:
      summary: Check for alarms
      description: Returns 503 while a shard or the catalog is unavailable, or a node blocks publishes.
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/local-alarms:
    get:
      summary: The same as /health/checks/alarms
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/virtual-hosts:
    get:
      summary: Check that every shard is available
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/node-is-quorum-critical:
    get:
      summary: Check that no shard lacks a replica
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/is-in-service:
    get:
      summary: Check that the router has the catalog and is not stopping
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/metadata-store/initialized:
    get:
      summary: The same as /health/checks/is-in-service
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/metadata-store/initialized/with-data:
    get:
      summary: The same as /health/checks/is-in-service
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /healthchecks/node:
    get:
      summary: The same as /health/checks/is-in-service
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/below-node-connection-limit:
    get:
      summary: Check that the router can accept another client
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/ready-to-serve-clients:
    get:
      summary: The same as /health/checks/below-node-connection-limit
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/port-listener/{port}:
    parameters:
      - {name: port, in: path, required: true, schema: {type: string}}
    get:
      summary: Check that the router serves AMQP or HTTP on a port
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/protocol-listener/{protocols}:
    parameters:
      - {name: protocols, in: path, required: true, schema: {type: string}}
    get:
      summary: Check that the router serves each of the comma-separated protocols
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /health/checks/certificate-expiration/{within}/{unit}:
    parameters:
      - {name: within, in: path, required: true, schema: {type: string}}
      - {name: unit, in: path, required: true, schema: {type: string}}
    get:
      summary: Check that the certificate stays valid for some days, weeks, months or years
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /cluster-name:
    get:
      summary: Get the cluster's name
      responses:
        "200": {$ref: "#/components/responses/ClusterName"}
        default: {$ref: "#/components/responses/Error"}
  /aliveness-test/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: Pass a message through a temporary queue
      responses:
        "200": {$ref: "#/components/responses/Health"}
        default: {$ref: "#/components/responses/Error"}
  /feature-flags:
    get:
      summary: List RabbitMQ's feature flags, of which Segue has none
      parameters: &list
        - {$ref: "#/components/parameters/name"}
        - {$ref: "#/components/parameters/use_regex"}
        - {$ref: "#/components/parameters/sort"}
        - {$ref: "#/components/parameters/sort_reverse"}
        - {$ref: "#/components/parameters/columns"}
        - {$ref: "#/components/parameters/page"}
        - {$ref: "#/components/parameters/page_size"}
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /deprecated-features:
    get:
      summary: List deprecated features, of which Segue has none
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /deprecated-features/used:
    get:
      summary: The same as /deprecated-features
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /extensions:
    get:
      summary: List extensions of the console, of which Segue has none
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /parameters:
    get:
      summary: List runtime parameters such as shovels, of which Segue has none
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /parameters/{component}:
    parameters:
      - {name: component, in: path, required: true, schema: {type: string}}
    get:
      summary: The same as /parameters
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /parameters/{component}/{vhost}:
    parameters:
      - {name: component, in: path, required: true, schema: {type: string}}
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: The same as /parameters
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /global-parameters:
    get:
      summary: List the global parameters, of which cluster_name is the only one
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TableList"}
        default: {$ref: "#/components/responses/Error"}
  /global-parameters/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a global parameter
      responses:
        "200": {$ref: "#/components/responses/Table"}
        default: {$ref: "#/components/responses/Error"}
  /history:
    get:
      summary: Get the cluster's history
      description: >-
        Returns 503 if no node answers. Only administrators and monitoring users get the points of the cluster or of a
        node.
      parameters: &with_seconds
        - {$ref: "#/components/parameters/seconds"}
      responses:
        "200": {$ref: "#/components/responses/History"}
        default: {$ref: "#/components/responses/Error"}
  /attention:
    get:
      summary: List the queues that need attention, the most urgent first
      description: >-
        Covers the queues that the user may see, in all virtual hosts. The router reuses a result for a second, or for
        a millisecond per queue if that is longer.
      parameters:
        - name: limit
          in: query
          schema: {type: integer, minimum: 0, default: 100}
          description: The number of queues to list. At most 1,000 are listed.
      responses:
        "200": {$ref: "#/components/responses/Attention"}
        default: {$ref: "#/components/responses/Error"}
  /events:
    get:
      summary: List starts, failovers, moves, alarms and administrative changes, newest first
      description: >-
        Administrators see all changes. Other users see only those to the objects of a virtual host that they may see.
        `name` searches the text and the user.
      parameters:
        - {$ref: "#/components/parameters/name"}
        - {$ref: "#/components/parameters/use_regex"}
        - {$ref: "#/components/parameters/sort"}
        - {$ref: "#/components/parameters/sort_reverse"}
        - {$ref: "#/components/parameters/columns"}
        - {$ref: "#/components/parameters/page"}
        - {$ref: "#/components/parameters/page_size"}
        - {$ref: "#/components/parameters/event_seconds"}
      responses:
        "200": {$ref: "#/components/responses/EventList"}
        default: {$ref: "#/components/responses/Error"}
  /nodes:
    get:
      summary: List nodes
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/NodeList"}
        default: {$ref: "#/components/responses/Error"}
  /nodes/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a node
      responses:
        "200": {$ref: "#/components/responses/Node"}
        default: {$ref: "#/components/responses/Error"}
  /nodes/{name}/memory:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a node's resident memory, as memory.total.rss
      responses:
        "200": {$ref: "#/components/responses/Table"}
        default: {$ref: "#/components/responses/Error"}
  /nodes/{node}/history:
    parameters:
      - {name: node, in: path, required: true, schema: {type: string}}
    get:
      summary: Get a node's history
      parameters: *with_seconds
      responses:
        "200": {$ref: "#/components/responses/History"}
        default: {$ref: "#/components/responses/Error"}
  /nodes/{name}/draining:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    put:
      summary: Start to move all shards and replicas off a node
      description: Requires an administrator. The drain is complete when the node has `drained`.
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Cancel a node's drain
      description: Requires an administrator.
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /routers:
    get:
      summary: List routers
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/RouterList"}
        default: {$ref: "#/components/responses/Error"}
  /queues:
    get:
      summary: List the queues of all virtual hosts
      description: >-
        Returns 503 if the result depends on a queue whose node is down, unless `allow_down` is set. Sorting by a
        statistic, or selecting by state or policy, queries every queue.
      parameters: &list_allow_down
        - {name: node, in: query, schema: {type: string}, description: "Only the queues with a part on this node."}
        - {name: state, in: query, schema: {enum: [running, down]}, description: "`down` needs `allow_down`."}
        - {name: policy, in: query, schema: {type: string}, description: "Only the queues whose `policy` is this one."}
        - {name: operator_policy, in: query, schema: {type: string}, description: "Like `policy`."}
        - {$ref: "#/components/parameters/name"}
        - {$ref: "#/components/parameters/use_regex"}
        - {$ref: "#/components/parameters/sort"}
        - {$ref: "#/components/parameters/sort_reverse"}
        - {$ref: "#/components/parameters/columns"}
        - {$ref: "#/components/parameters/page"}
        - {$ref: "#/components/parameters/page_size"}
        - {$ref: "#/components/parameters/allow_down"}
        - {$ref: "#/components/parameters/disable_stats"}
      responses:
        "200": {$ref: "#/components/responses/QueueList"}
        default: {$ref: "#/components/responses/Error"}
  /queues/detailed:
    get:
      summary: The same as /queues
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/QueueList"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the queues of a virtual host
      parameters: *list_allow_down
      responses:
        "200": {$ref: "#/components/responses/QueueList"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: Get a queue
      description: Returns 503 if the result depends on a queue whose node is down, unless `allow_down` is set.
      parameters: &with_allow_down
        - {$ref: "#/components/parameters/allow_down"}
        - {$ref: "#/components/parameters/disable_stats"}
      responses:
        "200": {$ref: "#/components/responses/Queue"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Declare a queue
      parameters: &with_strict
        - {$ref: "#/components/parameters/strict"}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/QueueSettings"}}}}
      responses:
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a queue and its messages
      parameters: &with_if_empty
        - {$ref: "#/components/parameters/if-empty"}
        - {$ref: "#/components/parameters/if-unused"}
        - {$ref: "#/components/parameters/removal_dry_run"}
      responses:
        "200": {$ref: "#/components/responses/RemovalPreview"}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/contents:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    delete:
      summary: Purge a queue's ready messages, and those in retry backoff
      parameters:
        - {$ref: "#/components/parameters/removal_dry_run"}
      responses:
        "200": {$ref: "#/components/responses/RemovalPreview"}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/paused:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    put:
      summary: Pause a queue's deliveries
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Resume a queue's deliveries, unless a policy pauses them
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/positions/{reader}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
      - {$ref: "#/components/parameters/reader"}
    put:
      summary: Reset the stored position of a stream's named reader
      description: Returns 400 while the reader is connected, and 404 if it has no position.
      requestBody:
        content:
          application/json:
            schema: {type: object, required: [offset], properties: {offset: {type: integer, minimum: 0}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete the stored position of a stream's named reader
      description: Returns 400 while the reader is connected, and 404 if it has no position.
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/bindings:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: List a queue's bindings
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/history:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: Get a queue's history
      description: Only the 400 busiest queues have points.
      parameters: *with_seconds
      responses:
        "200": {$ref: "#/components/responses/History"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/diagnosis:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: Explain why a queue has a backlog
      responses:
        "200": {$ref: "#/components/responses/Diagnosis"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/publishers:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: List a queue's 100 busiest publishers of the last 10 minutes
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PublisherList"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/get:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    post:
      summary: Take messages from a queue
      description: >-
        Messages are settled before the response is sent. If the response is lost, so are the messages that were not
        requeued.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Get"}}}}
      responses:
        "200": {$ref: "#/components/responses/Messages"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/messages:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: Browse messages without delivering them
      description: >-
        Requires read permission. A call ends after a few seconds, so a filter can return no items although `more` is
        true. Delayed messages appear only with the filter `state=delayed`.
      parameters: &with_after
        - {$ref: "#/components/parameters/after"}
        - {$ref: "#/components/parameters/count"}
        - {$ref: "#/components/parameters/truncate"}
        - {$ref: "#/components/parameters/reason"}
        - {$ref: "#/components/parameters/error"}
        - {$ref: "#/components/parameters/search"}
        - {$ref: "#/components/parameters/message_filter"}
      responses:
        "200": {$ref: "#/components/responses/Browsed"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/redrive:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    post:
      summary: Return dead letters to their queues
      description: >-
        Each message is removed after its copy is confirmed. A call ends after a few seconds, so repeat it with `after`
        while `more` is true. Requires permission to read this queue and to publish to the target. With `id`, returns
        404 if the message has left the queue or a consumer holds it.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Redrive"}}}}
      responses:
        "200": {$ref: "#/components/responses/Redriven"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/remove:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    post:
      summary: Delete the messages that match a filter
      description: >-
        Requires read permission, and either `filter` or `id`. A filter also selects delayed messages. A call ends after
        a few seconds, so repeat it with `after` while `more` is true.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Remove"}}}}
      responses:
        "200": {$ref: "#/components/responses/Removed"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/retry:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    post:
      summary: End the retry backoff of messages now
      description: >-
        Requires read permission. Without `filter` or `id`, it selects every message in retry backoff. A call ends after
        a few seconds, so repeat it with `after` while `more` is true. With `id`, returns 404 if the message is not in
        retry backoff.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Selection"}}}}
      responses:
        "200": {$ref: "#/components/responses/Retried"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/segments:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: List up to 1,000 of a queue's segment files
      parameters: &with_segment_after
        - {$ref: "#/components/parameters/segment_after"}
        - {$ref: "#/components/parameters/priority"}
      responses:
        "200": {$ref: "#/components/responses/Segments"}
        default: {$ref: "#/components/responses/Error"}
  /queues/{vhost}/{queue}/gc:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/queue"}
    post:
      summary: Control a queue's garbage collection
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/GarbageAction"}}}}
      responses:
        "200": {$ref: "#/components/responses/GarbageCollectionList"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges:
    get:
      summary: List the exchanges of all virtual hosts
      parameters: &list_disable_stats
        - {$ref: "#/components/parameters/name"}
        - {$ref: "#/components/parameters/use_regex"}
        - {$ref: "#/components/parameters/sort"}
        - {$ref: "#/components/parameters/sort_reverse"}
        - {$ref: "#/components/parameters/columns"}
        - {$ref: "#/components/parameters/page"}
        - {$ref: "#/components/parameters/page_size"}
        - {$ref: "#/components/parameters/disable_stats"}
      responses:
        "200": {$ref: "#/components/responses/ExchangeList"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the exchanges of a virtual host
      parameters: *list_disable_stats
      responses:
        "200": {$ref: "#/components/responses/ExchangeList"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
    get:
      summary: Get an exchange
      parameters:
        - {$ref: "#/components/parameters/disable_stats"}
      responses:
        "200": {$ref: "#/components/responses/Exchange"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Declare an exchange
      parameters: *with_strict
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/ExchangeSettings"}}}}
      responses:
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete an exchange
      parameters: &with_if_unused
        - {$ref: "#/components/parameters/if-unused"}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/publish:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
    post:
      summary: Publish a message and wait for its confirm
      parameters: *with_strict
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Publish"}}}}
      responses:
        "200": {$ref: "#/components/responses/Published"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/publishers:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
    get:
      summary: List an exchange's 100 busiest publishers of the last 10 minutes
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PublisherList"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/route:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
    post:
      summary: Show where a message would go, without publishing it
      description: Needs no write permission.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/RouteQuery"}}}}
      responses:
        "200": {$ref: "#/components/responses/Route"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{exchange}/bindings/source:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
    get:
      summary: List the bindings from an exchange
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
  /exchanges/{vhost}/{destination}/bindings/destination:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/destination"}
    get:
      summary: List the bindings to an exchange
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
  /bindings:
    get:
      summary: List the bindings of all virtual hosts
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
  /bindings/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the bindings of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
  /bindings/{vhost}/e/{exchange}/q/{queue}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
      - {$ref: "#/components/parameters/queue"}
    get:
      summary: List the bindings from an exchange to a queue
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Bind a queue to an exchange
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/BindingSettings"}}}}
      responses:
        "201":
          description: The binding exists.
          headers: {Location: {description: "The binding's URL, relative to this one.", schema: {type: string}}}
        default: {$ref: "#/components/responses/Error"}
  /bindings/{vhost}/e/{exchange}/q/{queue}/{key}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
      - {$ref: "#/components/parameters/queue"}
      - {$ref: "#/components/parameters/key"}
    get:
      summary: Get a binding
      responses:
        "200": {$ref: "#/components/responses/Binding"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a binding
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /bindings/{vhost}/e/{exchange}/e/{destination}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
      - {$ref: "#/components/parameters/destination"}
    get:
      summary: List the bindings from an exchange to another exchange
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/BindingList"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Bind another exchange to an exchange
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/BindingSettings"}}}}
      responses:
        "201":
          description: The binding exists.
          headers: {Location: {description: "The binding's URL, relative to this one.", schema: {type: string}}}
        default: {$ref: "#/components/responses/Error"}
  /bindings/{vhost}/e/{exchange}/e/{destination}/{key}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/exchange"}
      - {$ref: "#/components/parameters/destination"}
      - {$ref: "#/components/parameters/key"}
    get:
      summary: Get a binding
      responses:
        "200": {$ref: "#/components/responses/Binding"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a binding
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /connections:
    get:
      summary: List connections
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ConnectionList"}
        default: {$ref: "#/components/responses/Error"}
  /blocked-connections:
    get:
      summary: Preview closing the connections whose publishes wait
      description: >-
        The same preview as `segue connection close --blocked --dry-run`. To act on it, close each listed connection.
      parameters: &blocked_filter
        - name: cause
          in: query
          schema: {enum: [shard_unavailable, catalog_unavailable, vhost_quota, backlog, memory_alarm, disk_alarm]}
        - name: node
          in: query
          schema: {type: string}
          description: The node that the cause is about, or `-` for causes without one.
      responses:
        "200": {$ref: "#/components/responses/BlockedConnections"}
        default: {$ref: "#/components/responses/Error"}
  /blocked-connections/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: Preview closing the connections of a virtual host whose publishes wait
      parameters: *blocked_filter
      responses:
        "200": {$ref: "#/components/responses/BlockedConnections"}
        default: {$ref: "#/components/responses/Error"}
  /connections/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a connection
      responses:
        "200": {$ref: "#/components/responses/Connection"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Close a connection on any router
      description: >-
        Only an administrator may close another user's connection. Returns 503 if the connection may be on a router that
        did not answer.
      parameters: &with_X_Reason
        - {$ref: "#/components/parameters/X-Reason"}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /connections/{name}/channels:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List the channels of a connection
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ChannelList"}
        default: {$ref: "#/components/responses/Error"}
  /connections/{name}/consumers:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List the consumers of a connection
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ConsumerList"}
        default: {$ref: "#/components/responses/Error"}
  /connections/{name}/destinations:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List the 100 busiest exchanges and queues to which a connection has published in the last 10 minutes
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PublisherList"}
        default: {$ref: "#/components/responses/Error"}
  /connections/username/{user}:
    parameters:
      - {name: user, in: path, required: true, schema: {type: string}}
    get:
      summary: List a user's connections
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ConnectionList"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Close a user's connections
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /channels/{channel}:
    parameters:
      - {name: channel, in: path, required: true, schema: {type: string}}
    get:
      summary: Get a channel
      responses:
        "200": {$ref: "#/components/responses/Channel"}
        default: {$ref: "#/components/responses/Error"}
  /channels:
    get:
      summary: List the AMQP channels, and one channel for each native connection
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ChannelList"}
        default: {$ref: "#/components/responses/Error"}
  /consumers:
    get:
      summary: List consumers
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ConsumerList"}
        default: {$ref: "#/components/responses/Error"}
  /consumers/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the consumers of a virtual host
      parameters: &list_only_queue
        - {$ref: "#/components/parameters/name"}
        - {$ref: "#/components/parameters/use_regex"}
        - {$ref: "#/components/parameters/sort"}
        - {$ref: "#/components/parameters/sort_reverse"}
        - {$ref: "#/components/parameters/columns"}
        - {$ref: "#/components/parameters/page"}
        - {$ref: "#/components/parameters/page_size"}
        - {$ref: "#/components/parameters/only_queue"}
      responses:
        "200": {$ref: "#/components/responses/ConsumerList"}
        default: {$ref: "#/components/responses/Error"}
  /vhosts:
    get:
      summary: List virtual hosts
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/VhostList"}
        default: {$ref: "#/components/responses/Error"}
  /vhosts/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a virtual host
      responses:
        "200": {$ref: "#/components/responses/Vhost"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Create a virtual host, or change the given settings
      parameters:
        - {$ref: "#/components/parameters/if_exists"}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/VhostSettings"}}}}
      responses:
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a virtual host and everything in it
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /vhosts/{vhost}/permissions:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the permissions of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PermissionList"}
        default: {$ref: "#/components/responses/Error"}
  /vhosts/{vhost}/connections:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the connections of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ConnectionList"}
        default: {$ref: "#/components/responses/Error"}
  /vhosts/{vhost}/channels:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the channels of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ChannelList"}
        default: {$ref: "#/components/responses/Error"}
  /vhost-limits:
    get:
      summary: List the limits of all virtual hosts that have any
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/LimitsOfVhostList"}
        default: {$ref: "#/components/responses/Error"}
  /vhost-limits/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List the limits of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/LimitsOfVhostList"}
        default: {$ref: "#/components/responses/Error"}
  /vhost-limits/{name}/{limit}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
      - {name: limit, in: path, required: true, schema: {type: string}}
    put:
      summary: Set a limit of a virtual host
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/LimitValue"}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Remove a limit of a virtual host
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /users:
    get:
      summary: List users
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/UserList"}
        default: {$ref: "#/components/responses/Error"}
  /users/without-permissions:
    get:
      summary: List the users who have no permission in any virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/UserList"}
        default: {$ref: "#/components/responses/Error"}
  /users/bulk-delete:
    post:
      summary: Delete several users
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/UserNames"}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /users/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a user
      responses:
        "200": {$ref: "#/components/responses/User"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Create a user, or change the given settings
      parameters:
        - {$ref: "#/components/parameters/if_exists"}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/UserSettings"}}}}
      responses:
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a user
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /users/{name}/permissions:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List a user's permissions
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PermissionList"}
        default: {$ref: "#/components/responses/Error"}
  /user-limits:
    get:
      summary: List the limits of all users that have any
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/UserLimitsList"}
        default: {$ref: "#/components/responses/Error"}
  /user-limits/{name}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List a user's limits
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/UserLimitsList"}
        default: {$ref: "#/components/responses/Error"}
  /user-limits/{name}/{limit}:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
      - {name: limit, in: path, required: true, schema: {type: string, enum: [max-connections, max-channels]}}
    put:
      summary: Set a limit of a user, which applies to each router
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/LimitValue"}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Remove a limit of a user
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /permissions:
    get:
      summary: List all permissions
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PermissionList"}
        default: {$ref: "#/components/responses/Error"}
  /permissions/{vhost}/{name}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a user's permission
      responses:
        "200": {$ref: "#/components/responses/Permission"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Set a user's permission
      parameters:
        - {$ref: "#/components/parameters/if_exists"}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Permission"}}}}
      responses:
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a user's permission
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /topic-permissions:
    get:
      summary: List all topic permissions
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TopicPermissionList"}
        default: {$ref: "#/components/responses/Error"}
  /users/{name}/topic-permissions:
    parameters:
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List a user's topic permissions
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TopicPermissionList"}
        default: {$ref: "#/components/responses/Error"}
  /vhosts/{vhost}/topic-permissions:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the topic permissions of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TopicPermissionList"}
        default: {$ref: "#/components/responses/Error"}
  /topic-permissions/{vhost}/{name}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: List a user's topic permissions in a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/TopicPermissionList"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Set a user's topic permission for one exchange
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/TopicPermission"}}}}
      responses:
        "201": {description: Created.}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete all of a user's topic permissions in a virtual host
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /topic-permissions/{vhost}/{name}/{exchange}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/path_name"}
      - {$ref: "#/components/parameters/exchange"}
    delete:
      summary: Delete a user's topic permission for one exchange
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /policies:
    get:
      summary: List the policies of all virtual hosts
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PolicyList"}
        default: {$ref: "#/components/responses/Error"}
  /policies/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the policies of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PolicyList"}
        default: {$ref: "#/components/responses/Error"}
  /policies/{vhost}/{name}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get a policy
      responses:
        "200": {$ref: "#/components/responses/Policy"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Set a policy
      parameters: &with_policy_dry_run
        - {$ref: "#/components/parameters/if_exists"}
        - {$ref: "#/components/parameters/policy_dry_run"}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Policy"}}}}
      responses:
        "200": {$ref: "#/components/responses/PolicyPreview"}
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a policy
      parameters:
        - {$ref: "#/components/parameters/policy_dry_run"}
      responses:
        "200": {$ref: "#/components/responses/PolicyPreview"}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /operator-policies:
    get:
      summary: List the operator policies of all virtual hosts
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PolicyList"}
        default: {$ref: "#/components/responses/Error"}
  /operator-policies/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the operator policies of a virtual host
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/PolicyList"}
        default: {$ref: "#/components/responses/Error"}
  /operator-policies/{vhost}/{name}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {$ref: "#/components/parameters/path_name"}
    get:
      summary: Get an operator policy
      responses:
        "200": {$ref: "#/components/responses/Policy"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Set an operator policy
      parameters: *with_policy_dry_run
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Policy"}}}}
      responses:
        "200": {$ref: "#/components/responses/PolicyPreview"}
        "201": {description: Created.}
        "204": {description: "The object existed, and now has these settings."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete an operator policy
      parameters:
        - {$ref: "#/components/parameters/policy_dry_run"}
      responses:
        "200": {$ref: "#/components/responses/PolicyPreview"}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /definitions:
    get:
      summary: Export all definitions in RabbitMQ's format
      responses:
        "200": {$ref: "#/components/responses/Definitions"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Import definitions in RabbitMQ's format
      description: Stops at the first object that is refused. Repeating an import is safe.
      parameters: &with_skip_unsupported
        - {$ref: "#/components/parameters/skip_unsupported"}
        - {name: dry_run, in: query, schema: {type: boolean}, description: "Only lists what would change or be left out."}
        - {name: report, in: query, schema: {type: boolean}, description: "Imports, and returns the notes."}
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Definitions"}}}}
      responses:
        "200": {$ref: "#/components/responses/ImportReport"}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /definitions/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: Export the definitions of a virtual host
      responses:
        "200": {$ref: "#/components/responses/Definitions"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Import queues, exchanges, bindings and policies into a virtual host
      parameters: *with_skip_unsupported
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Definitions"}}}}
      responses:
        "200": {$ref: "#/components/responses/ImportReport"}
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /mqtt/{vhost}/clients:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the MQTT clients that are connected or have a session
      description: >-
        Segue only. Sorted by client id, which `name` searches. Users see the sessions whose queues they may see, and
        the connections that they may see.
      parameters:
        - {$ref: "#/components/parameters/name"}
        - {$ref: "#/components/parameters/use_regex"}
        - {$ref: "#/components/parameters/columns"}
        - {$ref: "#/components/parameters/page"}
        - {$ref: "#/components/parameters/page_size"}
      responses:
        "200": {$ref: "#/components/responses/MqttClientList"}
        default: {$ref: "#/components/responses/Error"}
  /mqtt/{vhost}/clients/{client}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
      - {name: client, in: path, required: true, schema: {type: string}, description: The client id.}
    get:
      summary: Get an MQTT client with its subscriptions, will and diagnosis
      responses:
        "200": {$ref: "#/components/responses/MqttClient"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete an MQTT client's session, and close its connection
      description: Requires configure permission on the session's queue.
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /mqtt/{vhost}/retained:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    get:
      summary: List the retained MQTT messages that match a filter
      description: Requires an administrator. A response can have few or no items although `more` is true.
      parameters:
        - {$ref: "#/components/parameters/after"}
        - {$ref: "#/components/parameters/count"}
        - {$ref: "#/components/parameters/truncate"}
        - name: filter
          in: query
          schema: {type: string, default: "#"}
          description: A topic or a filter. As in MQTT, a leading wildcard does not match topics that start with `$`.
      responses:
        "200": {$ref: "#/components/responses/Browsed"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Remove the retained MQTT message of one topic
      description: Requires an administrator. Returns 404 if the topic has none.
      parameters:
        - {name: topic, in: query, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /mqtt/{vhost}/route:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    post:
      summary: Show where a message with an MQTT topic would go, without publishing it
      description: For a filter, shows every subscription and binding that overlaps it.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/TopicQuery"}}}}
      responses:
        "200": {$ref: "#/components/responses/Route"}
        default: {$ref: "#/components/responses/Error"}
  /trace/{vhost}:
    parameters:
      - {$ref: "#/components/parameters/vhost"}
    post:
      summary: Start a trace of messages, collect its events, or stop it
      description: >-
        Requires an administrator or the tag `monitoring`, and returns only the events of queues and exchanges that the
        user may read. Repeat the request with the returned `id`. A trace ends 10 seconds after its last request. At
        most 8 traces run at once. Except for administrators, a user or a virtual host gets at most 3.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Trace"}}}}
      responses:
        "200": {$ref: "#/components/responses/Traced"}
        default: {$ref: "#/components/responses/Error"}
  /shards:
    get:
      summary: List shards
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ShardList"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Raise the number of shards
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/ShardCount"}}}}
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /shards/{shard}/pin:
    parameters:
      - {$ref: "#/components/parameters/shard"}
    delete:
      summary: Release a pinned shard
      description: Moves nothing. A later rebalance or an automatic move may move the shard again.
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /moves:
    get:
      summary: List the shards that are moving or waiting to move
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/ShardList"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Move a shard, or rebalance the cluster
      description: A move pins its shard, also if the target already has it. A rebalance moves no pinned shard.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/Move"}}}}
      responses:
        "200": {$ref: "#/components/responses/Planned"}
        default: {$ref: "#/components/responses/Error"}
  /moves/{shard}:
    parameters:
      - {$ref: "#/components/parameters/shard"}
    delete:
      summary: Cancel a shard's move
      responses:
        "204": {description: Done.}
        default: {$ref: "#/components/responses/Error"}
  /gc:
    get:
      summary: List each node's garbage collection status
      parameters: *list
      responses:
        "200": {$ref: "#/components/responses/GarbageCollectionList"}
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Control garbage collection on all nodes
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/GarbageAction"}}}}
      responses:
        "200": {$ref: "#/components/responses/GarbageCollectionList"}
        default: {$ref: "#/components/responses/Error"}
components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, bearerFormat: JWT}
    basic: {type: http, scheme: basic, description: Not needed while the cluster has no users.}
  parameters:
    vhost:
      name: vhost
      in: path
      required: true
      schema: {type: string}
    queue:
      name: queue
      in: path
      required: true
      schema: {type: string}
    reader:
      name: reader
      in: path
      required: true
      schema: {type: string}
    exchange:
      name: exchange
      in: path
      required: true
      schema: {type: string}
      description: The default exchange is called amq.default.
    destination:
      name: destination
      in: path
      required: true
      schema: {type: string}
      description: The destination exchange.
    key:
      name: key
      in: path
      required: true
      schema: {type: string}
      description: The binding's properties_key.
    path_name:
      name: name
      in: path
      required: true
      schema: {type: string}
    shard:
      name: shard
      in: path
      required: true
      schema: {type: integer}
    name:
      name: name
      in: query
      schema: {type: string}
      description: Lists only the objects whose name contains this text, ignoring case.
    use_regex:
      name: use_regex
      in: query
      schema: {type: boolean}
      description: Treats `name` as a regular expression.
    sort:
      name: sort
      in: query
      schema: {type: string}
      description: The field to sort by, with dots between nested names.
    sort_reverse:
      name: sort_reverse
      in: query
      schema: {type: boolean}
    columns:
      name: columns
      in: query
      schema: {type: string}
      description: The fields to return, separated by commas.
    page:
      name: page
      in: query
      schema: {type: integer, minimum: 1}
    page_size:
      name: page_size
      in: query
      schema: {type: integer, minimum: 1, maximum: 500, default: 100}
    allow_down:
      name: allow_down
      in: query
      schema: {type: boolean}
      description: Returns the queues of unavailable nodes with the state "down" and no statistics.
    disable_stats:
      name: disable_stats
      in: query
      schema: {type: boolean}
      description: Omits the statistics, so that no node or other router is queried.
    if-empty:
      name: if-empty
      in: query
      schema: {type: boolean}
      description: Fails if the queue has messages other than unacknowledged ones.
    strict:
      name: strict
      in: query
      schema: {type: boolean}
      description: Refuses the unknown or invalid arguments and properties that RabbitMQ ignores.
    removal_dry_run:
      name: dry_run
      in: query
      schema: {type: boolean}
      description: Only counts the messages that would be removed.
    if-unused:
      name: if-unused
      in: query
      schema: {type: boolean}
      description: Fails if the queue has consumers, or the exchange has bindings.
    after:
      name: after
      in: query
      schema: {type: string}
      description: The `next` cursor of the previous response.
    count:
      name: count
      in: query
      schema: {type: integer, default: 20}
    truncate:
      name: truncate
      in: query
      schema: {type: integer}
      description: Cuts each payload after this many bytes.
    reason:
      name: reason
      in: query
      schema: {enum: [rejected, expired, maxlen, delivery_limit]}
      description: Returns only the dead letters with this `death.reason`.
    error:
      name: error
      in: query
      schema: {type: string}
      description: Returns only the messages whose `failure_reason` or `death.error` contains this text. Case matters.
    search:
      name: search
      in: query
      schema: {type: string}
      description: >-
        Returns only the messages whose body, routing key, message id, correlation id or headers contain this text.
        Case matters.
    message_filter:
      name: filter
      in: query
      schema: {type: array, items: {type: string}}
      description: Returns only the messages that match each expression, in the syntax of `segue browse --filter`.
    seconds:
      name: seconds
      in: query
      schema: {type: integer, minimum: 1, maximum: 86400, default: 600}
      description: How far to look back. The step is 5 s for up to 10 minutes, 1 minute for up to 2 hours, or 5 minutes.
    event_seconds:
      name: seconds
      in: query
      schema: {type: integer, minimum: 1, maximum: 86400, default: 86400}
      description: How far to look back.
    policy_dry_run:
      name: dry_run
      in: query
      schema: {type: boolean}
      description: Only lists the changed queues and lost messages. Requires the same rights as the change.
    if_exists:
      name: if-exists
      in: query
      schema: {type: boolean}
      description: Fails with status 404 instead of creating the object.
    priority:
      name: priority
      in: query
      schema: {type: integer}
      description: The priority of the last segment of the previous response.
    skip_unsupported:
      name: skip_unsupported
      in: query
      schema: {type: boolean}
      description: Imports the rest of a document that has objects or settings which Segue lacks or refuses.
    segment_after:
      name: after
      in: query
      schema: {type: integer}
      description: The `first` of the last segment of the previous response.
    only_queue:
      name: queue
      in: query
      schema: {type: string}
      description: Lists only the consumers of this queue.
    X-Reason:
      name: X-Reason
      in: header
      schema: {type: string}
      description: An explanation for the client.
  responses:
    Error:
      description: >-
        400 for an invalid request or an inequivalent declare, 401 for a failed login or a missing permission, 403
        for a request from another origin, 404, 405, 413 for a body that is too large, 421 for an unknown host name,
        and 503 if the request may succeed later.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    ClusterName:
      description: OK
      content: {application/json: {schema: {type: object, properties: {name: {type: string}}}}}
    Overview: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Overview"}}}}
    RightsList: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/RightsList"}}}}
    Version: {description: OK, content: {application/json: {schema: {type: string}}}}
    WhoAmI: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/WhoAmI"}}}}
    Health: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
    Node: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Node"}}}}
    Queue: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Queue"}}}}
    Messages: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Messages"}}}}
    Browsed: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Browsed"}}}}
    Redriven: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Redriven"}}}}
    Removed: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Removed"}}}}
    Retried: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Retried"}}}}
    RemovalPreview:
      description: The answer to dry_run=true.
      content: {application/json: {schema: {$ref: "#/components/schemas/RemovalPreview"}}}
    Segments: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Segments"}}}}
    Exchange: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Exchange"}}}}
    Published:
      description: OK
      content: {application/json: {schema: {$ref: "#/components/schemas/Published"}}}
    Binding: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Binding"}}}}
    Connection:
      description: OK
      content: {application/json: {schema: {$ref: "#/components/schemas/Connection"}}}
    Vhost: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Vhost"}}}}
    User: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/User"}}}}
    Permission:
      description: OK
      content: {application/json: {schema: {$ref: "#/components/schemas/Permission"}}}
    Policy: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Policy"}}}}
    Definitions:
      description: OK
      content: {application/json: {schema: {$ref: "#/components/schemas/Definitions"}}}
    Planned: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Planned"}}}}
    Table: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Table"}}}}
    Channel: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Channel"}}}}
    History: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}}
    BlockedConnections:
      description: OK
      content: {application/json: {schema: {$ref: "#/components/schemas/BlockedConnections"}}}
    Attention: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Attention"}}}}
    Diagnosis: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Diagnosis"}}}}
    Route: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Route"}}}}
    Traced: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Traced"}}}}
    PolicyPreview:
      description: The answer to dry_run=true.
      content: {application/json: {schema: {$ref: "#/components/schemas/PolicyPreview"}}}
    ImportReport:
      description: The answer to dry_run=true or report=true.
      content: {application/json: {schema: {$ref: "#/components/schemas/ImportReport"}}}
    TopicPermissionList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/TopicPermission"}}
              - {$ref: "#/components/schemas/Page"}
    LimitsOfVhostList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/LimitsOfVhost"}}
              - {$ref: "#/components/schemas/Page"}
    TableList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Table"}}
              - {$ref: "#/components/schemas/Page"}
    NodeList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Node"}}
              - {$ref: "#/components/schemas/Page"}
    RouterList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Router"}}
              - {$ref: "#/components/schemas/Page"}
    QueueList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Queue"}}
              - {$ref: "#/components/schemas/Page"}
    BindingList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Binding"}}
              - {$ref: "#/components/schemas/Page"}
    GarbageCollectionList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/GarbageCollection"}}
              - {$ref: "#/components/schemas/Page"}
    ExchangeList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Exchange"}}
              - {$ref: "#/components/schemas/Page"}
    MqttClient: {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/MqttClient"}}}}
    MqttClientList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/MqttClient"}}
              - {$ref: "#/components/schemas/Page"}
    ConnectionList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Connection"}}
              - {$ref: "#/components/schemas/Page"}
    ChannelList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Channel"}}
              - {$ref: "#/components/schemas/Page"}
    ConsumerList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Consumer"}}
              - {$ref: "#/components/schemas/Page"}
    VhostList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Vhost"}}
              - {$ref: "#/components/schemas/Page"}
    UserLimitsList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/UserLimits"}}
              - {$ref: "#/components/schemas/Page"}
    PermissionList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Permission"}}
              - {$ref: "#/components/schemas/Page"}
    UserList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/User"}}
              - {$ref: "#/components/schemas/Page"}
    PolicyList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Policy"}}
              - {$ref: "#/components/schemas/Page"}
    ShardList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Shard"}}
              - {$ref: "#/components/schemas/Page"}
    EventList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Event"}}
              - {$ref: "#/components/schemas/Page"}
    PublisherList:
      description: OK
      content:
        application/json:
          schema:
            oneOf:
              - {type: array, items: {$ref: "#/components/schemas/Publisher"}}
              - {$ref: "#/components/schemas/Page"}
  schemas:
    Error:
      type: object
      required: [error, reason]
      properties:
        error: {type: string}
        reason: {type: string, description: "An explanation. With status 401 or 404, RabbitMQ's text instead."}
        detail: {type: string, description: "Segue's explanation of status 401 or 404."}
    Page:
      type: object
      properties:
        items: {type: array}
        page: {type: integer}
        page_size: {type: integer}
        page_count: {type: integer}
        item_count: {type: integer}
        filtered_count: {type: integer, description: "Objects that match the filter."}
        total_count: {type: integer}
    Table:
      description: >-
        Arguments or headers. Bytes are written as {"$bytes": BASE64}, and times as {"$timestamp_ms": N}.
        A double that is not finite is {"$double": NAME}, with NaN, -NaN, Infinity or -Infinity as the name.
        A table whose only key is $bytes, $timestamp_ms, $double or $table is wrapped in {"$table": TABLE}.
      type: object
    Rate:
      type: object
      properties:
        rate: {type: number, description: "Messages per second, averaged over the last few seconds."}
    MessageStats:
      description: The counters can restart at 0 when a node restarts or a shard moves.
      type: object
      properties:
        publish: {type: integer}
        deliver_get: {type: integer}
        ack: {type: integer}
        redeliver: {type: integer}
        reject: {type: integer, description: "Rejected by a consumer, and not requeued."}
        discard: {type: integer, description: "Dropped or dead-lettered for another reason, such as expiry or a purge."}
        publish_details: {$ref: "#/components/schemas/Rate"}
        deliver_get_details: {$ref: "#/components/schemas/Rate"}
        ack_details: {$ref: "#/components/schemas/Rate"}
        redeliver_details: {$ref: "#/components/schemas/Rate"}
        reject_details: {$ref: "#/components/schemas/Rate"}
        discard_details: {$ref: "#/components/schemas/Rate"}
    ExchangeStats:
      description: >-
        Counts the publishes of clients on all routers. Only the 500 busiest exchanges of a virtual host have statistics
        in a list, and an unused exchange has none. The counters fall when a router restarts.
      type: object
      properties:
        publish_in: {type: integer}
        publish_out: {type: integer, description: "The copies that were routed to queues."}
        unroutable: {type: integer}
        publish_in_details: {$ref: "#/components/schemas/Rate"}
        publish_out_details: {$ref: "#/components/schemas/Rate"}
        unroutable_details: {$ref: "#/components/schemas/Rate"}
    QueueTotals:
      type: object
      properties:
        messages: {type: integer}
        messages_ready: {type: integer}
        messages_unacknowledged: {type: integer}
    ObjectTotals:
      type: object
      properties:
        queues: {type: integer}
        exchanges: {type: integer}
        consumers: {type: integer}
        connections: {type: integer}
        channels: {type: integer}
    Alarm:
      type: object
      properties:
        node: {type: string}
        reason: {type: string}
        resource:
          enum: [node_down, catalog, memory, disk, quarantine, clock_skew, router_down, router_cut_off,
                 shard_unavailable, under_replicated, etcd, slow_node, copy_set_aside, resize_blocked, certificate,
                 keys_full, catalog_full, etcd_member, memory_wait, queue_stopped]
    Overview:
      type: object
      properties:
        cluster_name: {type: string}
        node: {type: string, description: "The answering router."}
        product_name: {type: string}
        product_version: {type: string}
        rabbitmq_version: {type: string, description: "The RabbitMQ release that this API follows."}
        management_version: {type: string, description: "The RabbitMQ release that this API follows."}
        queue_totals: {$ref: "#/components/schemas/QueueTotals"}
        object_totals: {$ref: "#/components/schemas/ObjectTotals"}
        message_stats: {$ref: "#/components/schemas/MessageStats"}
        disable_stats: {type: boolean}
        enable_queue_totals: {type: boolean}
        rates_mode: {type: string}
        default_queue_type: {type: string}
        is_op_policy_updating_enabled: {type: boolean}
        listeners: {type: array, items: {type: object, description: "Has node, protocol, ip_address, port and tls."}}
        exchange_types: {type: array, items: {type: object, description: "Has name and enabled."}}
        under_replicated_shards: {type: integer}
        stalled_consumers: {type: integer, description: "The consumers with `stalled` that the user may see."}
        silent_routers:
          type: array
          items: {type: string}
          description: The routers that did not answer, and are not known to be down. Lists omit their clients.
        alarms: {type: array, items: {$ref: "#/components/schemas/Alarm"}}
        nodes: {type: array, items: {$ref: "#/components/schemas/Node"}, description: "With members=true."}
        routers: {type: array, items: {$ref: "#/components/schemas/Router"}, description: "With members=true."}
        shards: {type: array, items: {$ref: "#/components/schemas/Shard"}, description: "With shards=true."}
        balances_automatically: {type: boolean, description: "True if the cluster moves shards by itself."}
        balance_advice:
          type: string
          description: >-
            With shards=true. What is uneven, and what the cluster or the operator can do. Empty if there is no advice,
            or without the tag `monitoring` or `administrator`.
    RightsList:
      type: array
      items:
        type: object
        properties:
          vhost: {type: string}
          rights: {type: array, items: {enum: [access, configure, write, read]}}
    WhoAmI:
      type: object
      properties:
        name: {type: string, description: "Empty while the cluster has no users."}
        is_internal_user: {type: boolean, description: "False for a token."}
        tags: {type: array, items: {type: string}}
    Health:
      type: object
      properties:
        status: {type: string}
        port: {type: integer}
    Node:
      description: A node that is down has no statistics. Sizes are in bytes.
      type: object
      properties:
        name: {type: string}
        type: {type: string}
        endpoint: {type: string}
        running: {type: boolean}
        draining: {type: boolean}
        being_drained: {type: boolean, description: "The same as draining."}
        drained: {type: boolean, description: "True once the drain is complete, so that the node can be removed."}
        drain_problem: {type: string, description: "Why the node's drain has stopped, and how to finish it."}
        load: {type: number, description: "The share of about the last 15 seconds in which it was busy, from 0 to 1."}
        os_pid: {type: string}
        catalog_leader: {type: boolean}
        zone: {type: string}
        certificate_expires_ms: {type: integer, description: When the node's certificate for etcd expires. 0 without one.}
        etcd_problem: {type: string, description: "Why the node cannot use etcd, or why replication has not started."}
        unhealthy_etcd_members:
          type: array
          items: {type: string}
          description: The URLs of the etcd members that have failed the node's health checks for a minute.
        slow_reason: {type: string, description: "The disk or link that makes the node much slower than its peers."}
        down_reason: {type: string, description: "Why the router cannot connect to the node."}
        silent_ms: {type: integer, description: "The time since the router last heard from the node."}
        clock_skew_ms: {type: integer, description: "0 unless the clock differs noticeably from the router's."}
        resize_ms: {type: integer, description: "How long an old partition has been draining."}
        declare_waits_ms:
          type: object
          additionalProperties: {type: integer}
          description: "From the catalog leader: how long declares waited for each router or node in the last minute."
        set_aside_shards:
          type: array
          items: {type: integer}
          description: The shards of which the node has committed entries that the cluster has lost.
        catalog_diverged: {type: boolean, description: "True if the node has such entries of the catalog."}
        consumers: {type: integer}
        shards: {type: integer, description: "The shards that the node leads."}
        queues: {type: integer}
        uptime: {type: integer, description: "In milliseconds."}
        mem_used: {type: integer}
        mem_limit: {type: integer}
        disk_free: {type: integer}
        disk_free_limit: {type: integer}
        processors: {type: integer, description: "The CPUs of the node's host."}
        fd_total: {type: integer, description: "The limit on open files."}
        rates_mode: {enum: [basic]}
        run_queue: {type: integer, description: "Always 0."}
        proc_total: {type: integer, description: "Always 0."}
        enabled_plugins: {type: array, items: {type: string}, description: "Always empty."}
        wal_bytes: {type: integer}
        mem_alarm: {type: boolean}
        disk_free_alarm: {type: boolean}
        blocked_reason: {type: string}
        quarantined: {type: integer, description: "Corrupt messages."}
        partitions: {type: array}
        messages: {type: integer}
        messages_ready: {type: integer}
        messages_unacknowledged: {type: integer}
        message_stats: {$ref: "#/components/schemas/MessageStats"}
    Router:
      description: A router that is down or does not answer has no statistics.
      type: object
      properties:
        name: {type: string}
        endpoint: {type: string}
        running: {type: boolean}
        self: {type: boolean, description: "True for the answering router."}
        unreachable_nodes:
          type: array
          items: {type: string}
          description: The running nodes to which the router has no connection.
        os_pid: {type: string}
        connections: {type: integer}
        unconfirmed: {type: integer}
        message_rate:
          type: number
          description: The messages per second that the connections which the user may see publish and receive.
        uptime: {type: integer}
        mem_used: {type: integer}
        mem_limit: {type: integer}
    QueueSettings:
      type: object
      properties:
        durable: {type: boolean, description: "Defaults to false."}
        auto_delete: {type: boolean}
        arguments: {$ref: "#/components/schemas/Table"}
    Queue:
      type: object
      properties:
        name: {type: string}
        vhost: {type: string}
        id: {type: integer, description: "Never reused."}
        type: {type: string}
        node: {type: string}
        shard: {type: integer}
        durable: {type: boolean}
        auto_delete: {type: boolean}
        exclusive: {type: boolean}
        arguments: {$ref: "#/components/schemas/Table"}
        state: {enum: [running, down]}
        policy: {type: [string, "null"], description: "The highest policy that applies."}
        operator_policy: {type: [string, "null"], description: "The highest operator policy that applies."}
        effective_policy_definition: {$ref: "#/components/schemas/Table"}
        had_exclusive_consumer:
          type: boolean
          description: "Present if the queue has had an exclusive consumer. It then ignores a policy's `partitions`."
        messages: {type: integer}
        messages_ready: {type: integer}
        messages_unacknowledged: {type: integer}
        messages_delayed: {type: integer, description: "Not yet due, and not counted in messages."}
        consumers: {type: integer}
        message_bytes: {type: integer}
        paused: {type: boolean, description: "True if an operator or a policy has stopped deliveries."}
        recent_gets: {type: boolean, description: "True if a client has sent a get in the last 10 seconds."}
        partitions:
          type: array
          description: Only for a partitioned queue. A partition whose node is down has no counts.
          items:
            type: object
            properties:
              index: {type: integer}
              count: {type: integer, description: "The number of partitions that were created together."}
              state: {type: string, enum: [open, waiting, draining, drained]}
              shard: {type: integer}
              node: {type: string}
              messages: {type: integer}
              messages_ready: {type: integer}
              messages_unacknowledged: {type: integer}
        stream:
          type: object
          description: Only for a stream.
          properties:
            first_offset: {type: integer, description: "The offset of the oldest message that is kept."}
            next_offset: {type: integer, description: "The offset of the next new message."}
            max_lag: {type: integer, description: "By how many offsets the slowest consumer is behind."}
            readers:
              type: object
              description: The stored offsets of the first 100 named readers.
              additionalProperties: {type: integer}
        message_bytes_ready: {type: integer}
        disk_bytes: {type: integer, description: "The segment files, plus the bodies that are only in the WAL."}
        memory: {type: integer}
        head_age_ms: {type: integer, description: "How long the next ready message has waited."}
        enqueued_total: {type: integer, description: "Since the node's start, including the messages that it recovered."}
        delivered_total: {type: integer}
        settled_total: {type: integer}
        groups: {type: integer, description: "Message groups that are assigned to a consumer."}
        messages_without_key: {type: integer, description: "Only with message groups. Since the node's start."}
        ineffective_arguments:
          type: object
          description: The arguments that have no effect, each with the reason. Omitted if there are none.
          additionalProperties: {type: string}
        dedupe_entries: {type: integer, description: "Ids in the deduplication window."}
        dedupe_bytes: {type: integer}
        dead_lettering: {type: integer, description: "Dead letters being forwarded. Not counted in messages."}
        discards:
          type: object
          description: Has a member for each reason that has occurred since the node began to serve the queue.
          additionalProperties:
            type: object
            properties:
              dropped: {type: integer}
              dead_lettered: {type: integer}
        effective:
          type: array
          description: The settings that result from the arguments and the policies.
          items:
            type: object
            properties:
              name: {type: string}
              value: {}
              origin: {type: string, description: "For example `argument` or `policy NAME`. The wording may change."}
        head_message_timestamp:
          type: [integer, "null"]
          description: The next ready message's timestamp, in seconds. Null if it has none or is only on disk.
        consumer_capacity:
          type: number
          description: The share of the last few seconds, from 0 to 1, in which a consumer could take a delivery.
        consumer_utilisation: {type: number, description: "The older name of `consumer_capacity`."}
        consumer_details:
          description: Only for a single queue, and not with `columns`.
          type: array
          items: {$ref: "#/components/schemas/Consumer"}
        message_stats: {$ref: "#/components/schemas/MessageStats"}
    Properties:
      type: object
      properties:
        content_type: {type: string}
        content_encoding: {type: string}
        correlation_id: {type: string}
        reply_to: {type: string}
        expiration: {type: string}
        message_id: {type: string}
        type: {type: string}
        user_id: {type: string}
        app_id: {type: string}
        group_id: {type: string}
        delivery_mode: {type: integer}
        priority: {type: integer}
        delay_ms: {type: integer}
        timestamp: {type: integer, description: "In Unix seconds."}
        headers: {$ref: "#/components/schemas/Table"}
    Message:
      type: object
      properties:
        exchange: {type: string}
        routing_key: {type: string}
        payload: {type: string}
        payload_encoding: {enum: [string, base64]}
        payload_bytes: {type: integer, description: "The size before truncation."}
        properties: {$ref: "#/components/schemas/Properties"}
        redelivered: {type: boolean}
        message_count: {type: integer, description: "Ready messages after this one."}
        topic: {type: string, description: "Only for a retained MQTT message."}
        qos: {type: integer, description: "Only for a retained MQTT message."}
        position: {type: string, description: "Only when browsing."}
        id: {type: string, description: "Only when browsing. Selects the message in a redrive, retry or removal."}
        state: {enum: [ready, unsettled, backoff, delayed], description: "Only when browsing, and not in a stream."}
        delivery_count: {type: integer, description: "The deliveries that ended without an ack. Not if delayed."}
        due_ms: {type: integer, description: "Only if delayed. The due time in Unix milliseconds."}
        next_attempt_ms: {type: integer, description: "Only in retry backoff. Its end in Unix milliseconds."}
        failure_reason: {type: string, description: "A consumer's reason for the last failed delivery, if known."}
        death:
          type: object
          description: Only when browsing a dead letter. The latest entry of its x-death header.
          properties:
            reason: {type: string}
            error: {type: string, description: "The last reason that a consumer gave, if any."}
            queue: {type: string}
            time: {type: integer, description: "The first death in that queue for that reason, in Unix milliseconds."}
            count: {type: integer}
    Messages: {type: array, items: {$ref: "#/components/schemas/Message"}}
    Get:
      type: object
      required: [ackmode]
      properties:
        count: {type: integer, description: "Defaults to 1. A call returns at most 10,000 messages or about 4 MiB."}
        ackmode: {enum: [ack_requeue_true, reject_requeue_true, ack_requeue_false, reject_requeue_false]}
        encoding: {enum: [auto, base64]}
        truncate: {type: integer}
    Browsed:
      type: object
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/Message"}}
        next: {type: string}
        more: {type: boolean}
    Selection:
      type: object
      properties:
        filter: {type: array, items: {type: string}, description: "Expressions as for `segue browse --filter`."}
        id: {type: string, description: "The `id` of a browsed message. Selects only that message."}
        count: {type: integer, description: "The default and the maximum are 10,000."}
        after: {type: string, description: "The member `next` of the previous response."}
        dry_run: {type: boolean, description: "Only counts the messages."}
    Remove:
      allOf:
        - {$ref: "#/components/schemas/Selection"}
        - properties:
            force: {type: boolean, description: "Allows a negated filter that matches every message."}
            running: {type: boolean, description: "Also cancels the matches that consumers hold."}
    Redrive:
      allOf:
        - {$ref: "#/components/schemas/Selection"}
        - properties:
            to_queue: {type: string, description: "Defaults to the queue that dead-lettered each message."}
            force: {type: boolean, description: "Also moves the later messages of a key that a consumer holds."}
    Redriven:
      description: A redrive with `id` returns only moved, rerouted and queue.
      type: object
      properties:
        moved: {type: integer}
        rerouted: {type: integer, description: "Moved messages that got the default exchange instead of their route."}
        queue: {type: string, description: "The queue that received the message with `id`."}
        skipped: {type: integer, description: "Messages that could not be moved, and stay in the queue."}
        unknown: {type: integer, description: "Messages that may be in both queues. A repeat can duplicate them."}
        skipped_reason: {type: string, description: "Why a message was skipped, or has an unknown outcome."}
        held: {type: integer, description: "Matches that a consumer or another redrive holds."}
        remaining: {type: integer, description: "Ready messages in the queue, apart from the skipped ones."}
        next: {type: string}
        more: {type: boolean}
    Removed:
      type: object
      properties:
        removed: {type: integer}
        delayed: {type: integer, description: "How many of the removed messages were not yet due."}
        running: {type: integer, description: "How many of the removed messages a consumer held."}
        held: {type: integer, description: "Matches that a consumer or a redrive holds."}
        unknown: {type: integer, description: "Matches that may or may not have been removed."}
        needs_force: {type: boolean, description: "Set in one response of a dry run if the removal would need force."}
        next: {type: string}
        more: {type: boolean}
    Retried:
      type: object
      properties:
        retried: {type: integer, description: "Messages whose retry backoff was ended."}
        next: {type: string}
        more: {type: boolean}
    RemovalPreview:
      type: object
      properties:
        removed: {type: integer, description: "The sum of the five following counts."}
        ready: {type: integer}
        unacked: {type: integer}
        in_backoff: {type: integer}
        delayed: {type: integer}
        dead_lettering: {type: integer}
        known: {type: boolean, description: "False if the queue's node does not answer."}
        text: {type: string, description: "The counts as a phrase."}
    Publish:
      type: object
      required: [routing_key, payload]
      properties:
        routing_key: {type: string}
        payload: {type: string}
        payload_encoding: {enum: [string, base64]}
        properties: {$ref: "#/components/schemas/Properties"}
    Published:
      type: object
      properties:
        routed: {type: boolean}
    Segment:
      type: object
      properties:
        first: {type: integer, description: "Sequence number."}
        last: {type: integer, description: "Sequence number."}
        generation: {type: integer, description: "How often the file was rewritten."}
        state: {enum: [active, full, sealed, compacting, merging]}
        priority: {type: integer}
        bytes: {type: integer}
        messages: {type: integer}
        valid_bytes: {type: integer, description: "Without the settled messages."}
        valid_messages: {type: integer, description: "Without the settled messages."}
        expires_ms: {type: integer, description: "A lower bound on the expiry times. Missing if no message expires."}
    Segments:
      type: object
      properties:
        node: {type: string}
        paused: {type: boolean, description: "Refers to garbage collection."}
        running: {type: boolean, description: "Refers to garbage collection."}
        more: {type: boolean}
        items: {type: array, items: {$ref: "#/components/schemas/Segment"}}
    GarbageAction:
      type: object
      required: [action]
      properties:
        action: {enum: [run, pause, resume]}
    GarbageCollection:
      type: object
      properties:
        node: {type: string}
        error: {type: string, description: "Set instead of the other fields if the node did not answer."}
        paused: {type: boolean}
        running: {type: boolean}
        paused_queues: {type: integer}
        waiting_queues: {type: integer}
        debt_bytes: {type: integer, description: "Garbage in queues that exceed their threshold."}
        publish_limit_bytes_per_second: {type: integer, description: "The bytes per second to which each router slows publishes, or 0."}
        bytes_per_second: {type: integer}
        copies: {type: integer, description: "Compactions. Totals count from the start of the node."}
        failed_copies: {type: integer}
        copied_bytes: {type: integer}
        reclaimed_bytes: {type: integer, description: "Freed by compaction."}
        dropped_bytes: {type: integer, description: "Freed by deleting segments with no live messages."}
        last_pause_us: {type: integer, description: "How long the node blocked while switching to a compacted segment."}
        longest_pause_us: {type: integer}
        scrub_bytes_per_second: {type: integer, description: "The scrubber's rate limit, or 0 if it is disabled."}
        scrubbed_bytes: {type: integer}
        scrub_passes: {type: integer, description: "Completed passes over all segments."}
        last_scrub_ago_ms: {type: integer, description: "Missing before the first pass is complete."}
        scrub_found: {type: integer, description: "Corrupt messages."}
    ExchangeSettings:
      description: >-
        `type` defaults to direct, and `durable` to false.
      type: object
      properties:
        type: {type: string}
        durable: {type: boolean}
        auto_delete: {type: boolean}
        internal: {type: boolean}
        arguments: {$ref: "#/components/schemas/Table"}
    Exchange:
      type: object
      properties:
        name: {type: string}
        vhost: {type: string}
        type: {type: string}
        durable: {type: boolean}
        auto_delete: {type: boolean}
        internal: {type: boolean}
        arguments: {$ref: "#/components/schemas/Table"}
        bindings: {type: integer, description: "The bindings from this exchange."}
        message_stats: {$ref: "#/components/schemas/ExchangeStats"}
    BindingSettings:
      type: object
      properties:
        routing_key: {type: string}
        arguments: {$ref: "#/components/schemas/Table"}
    Binding:
      type: object
      properties:
        source: {type: string}
        vhost: {type: string}
        destination: {type: string}
        routing_key: {type: string}
        properties_key: {type: string}
        destination_type: {enum: [queue, exchange]}
        arguments: {$ref: "#/components/schemas/Table"}
    Connection:
      type: object
      properties:
        name: {type: string}
        node: {type: string, description: "The router."}
        user: {type: string}
        vhost: {type: string}
        peer_host: {type: string}
        peer_port: {type: integer, description: "0 for an IPC connection."}
        host: {type: string, description: "The router's end of the connection. Empty for an IPC connection."}
        port: {type: integer}
        state: {enum: [running, flow, blocked]}
        throttle_reason: {type: string, description: "Why publishes or deliveries are slowed down or blocked. Missing while running."}
        throttle_node: {type: string, description: "The node that throttle_reason is about, if any."}
        throttle_queue: {type: string, description: "For the reason backlog, the queue that is stopped."}
        client_has_left: {const: true, description: "Set if the client has disconnected, and its publishes still wait. Closing the connection drops them."}
        protocol: {type: string, description: "As in RabbitMQ, such as AMQP 1-0, MQTT 3-1-1 or Web STOMP 1.2."}
        channels: {type: integer}
        consumers: {type: integer}
        unconfirmed: {type: integer}
        published: {type: integer}
        delivered: {type: integer}
        connected_at: {type: integer, description: "In Unix milliseconds."}
        type: {type: string}
        auth_mechanism: {type: string}
        container_id: {type: string, description: "Only for AMQP 1.0: the container id in the client's open frame."}
        user_provided_name: {type: string}
        client_properties: {$ref: "#/components/schemas/Table"}
    Channel:
      type: object
      properties:
        name: {type: string}
        node: {type: string}
        user: {type: string}
        vhost: {type: string}
        peer_host: {type: string}
        peer_port: {type: integer, description: "0 for an IPC connection."}
        host: {type: string, description: "The router's end of the connection. Empty for an IPC connection."}
        port: {type: integer}
        state: {enum: [running, flow]}
        number: {type: integer}
        consumer_count: {type: integer}
        messages_unconfirmed: {type: integer}
        messages_unacknowledged: {type: integer, description: "For a native client, excludes fetched messages."}
        confirm: {type: boolean}
        transactional: {type: boolean}
        prefetch_count: {type: integer}
        global_prefetch_count: {type: integer}
        connection_details: {$ref: "#/components/schemas/Table"}
    Consumer:
      type: object
      properties:
        consumer_tag: {type: string}
        destination: {type: string, description: "Only for a STOMP subscription."}
        client_name: {type: string}
        queue: {type: object, description: "Has name and vhost."}
        channel_details: {type: object, description: "Has connection_name, number, user, peer_host and peer_port."}
        priority: {type: integer}
        prefetch_count: {type: integer}
        delivered: {type: integer}
        unacked: {type: integer}
        consumer_timeout: {type: integer, description: "In milliseconds. 0 means no limit."}
        held_ms: {type: integer, description: "How long the consumer's oldest unsettled delivery has been its oldest."}
        stalled: {type: boolean, description: "True once held_ms reaches one minute."}
        ack_required: {type: boolean}
        exclusive: {type: boolean}
        active: {type: boolean}
        activity_status: {enum: [up, suspected_down]}
        arguments: {$ref: "#/components/schemas/Table"}
    VhostLimits:
      type: object
      properties:
        max-queues: {type: integer}
        max-connections: {type: integer, description: "Applies to each router."}
        max-bytes: {type: integer}
        max-exchanges: {type: integer}
        max-bindings: {type: integer}
    VhostSettings:
      type: object
      properties:
        description: {type: string}
        default_queue_type: {type: string, description: "classic or quorum, for durable queues declared without a type."}
        defaultqueuetype: {type: string, description: "The older spelling of default_queue_type."}
        tags: {type: [array, string], items: {type: string}}
        limits: {$ref: "#/components/schemas/VhostLimits"}
    Vhost:
      type: object
      properties:
        name: {type: string}
        description: {type: string}
        default_queue_type: {type: string}
        tags: {type: array, items: {type: string}}
        metadata: {$ref: "#/components/schemas/Table"}
        tracing: {type: boolean}
        queues: {type: integer}
        exchanges: {type: integer, description: "Without the built-in ones."}
        bindings: {type: integer}
        connections: {type: integer, description: "Those of the answering router."}
        limits: {$ref: "#/components/schemas/VhostLimits"}
    UserSettings:
      type: object
      properties:
        password: {type: string, description: "An empty password or hash removes the password."}
        password_hash: {type: string}
        tags: {type: [array, string], items: {type: string}, description: "The user's roles, and any labels."}
    User:
      type: object
      properties:
        name: {type: string}
        password_hash: {type: string}
        hashing_algorithm: {type: string}
        tags: {type: array, items: {type: string}}
        limits: {$ref: "#/components/schemas/Table"}
    UserLimits:
      type: object
      properties:
        user: {type: string}
        value: {$ref: "#/components/schemas/Table"}
    Permission:
      type: object
      required: [configure, write, read]
      properties:
        user: {type: string}
        vhost: {type: string}
        configure: {type: string, description: "A regular expression."}
        write: {type: string, description: "A regular expression."}
        read: {type: string, description: "A regular expression."}
    TopicPermission:
      type: object
      required: [exchange, write, read]
      properties:
        user: {type: string}
        vhost: {type: string}
        exchange: {type: string}
        write: {type: string, description: "A regular expression for the routing keys of publishes."}
        read: {type: string, description: "A regular expression for the routing keys of bindings."}
    LimitsOfVhost:
      type: object
      properties:
        vhost: {type: string}
        value: {$ref: "#/components/schemas/VhostLimits"}
    LimitValue:
      type: object
      required: [value]
      properties:
        value: {type: integer, description: "A negative value removes the limit."}
    UserNames:
      type: object
      required: [users]
      properties:
        users: {type: array, items: {type: string}}
    ImportReport:
      type: object
      properties:
        notes: {type: array, items: {type: object, description: "Has object, text, left_out and kind."}}
        refusals: {type: array, items: {type: object, description: "Only in a dry run. Has object and text."}}
        created: {type: integer, description: "Only in a dry run. The new queues, exchanges and bindings."}
        created_objects: {type: array, items: {type: string}, description: "Only in a dry run. Their names."}
        kept_limits:
          type: array
          description: Only in a dry run. The virtual hosts and users that keep limits which the document omits.
          items: {type: object, properties: {object: {type: string}, limits: {type: string}}}
        dropped: &loss_dropped
          type: integer
          description: The messages that a dry run would remove at once. An estimate for a limit in bytes.
        at_risk: &loss_at_risk
          type: integer
          description: An upper bound of the further stored messages that may be removed.
        uncounted: &loss_uncounted {type: integer, description: "The unavailable queues, which both numbers omit."}
        complete: &loss_complete {type: boolean, description: "False if there was no time to examine all queues."}
        loss_summary: &loss_summary {type: string, description: "These numbers, as sentences."}
        losses: &losses
          type: array
          description: Every queue that would or may lose messages.
          items:
            type: object
            properties:
              vhost: {type: string}
              name: {type: string}
              dropped: {type: integer}
              at_risk: {type: integer}
              text: {type: string}
        changes:
          type: array
          description: Only in a dry run. Every other object that would be created or changed.
          items:
            type: object
            properties:
              object: {type: string}
              creates: {type: boolean}
              settings: {type: string, description: "For example `max-length is 200, wanted 100`."}
              password: {type: boolean, description: "True if the user's password would be replaced."}
              may_remove_messages: {type: boolean, description: "True if a limit or TTL may change for a queue."}
    Policy:
      type: object
      required: [pattern, definition]
      properties:
        name: {type: string}
        vhost: {type: string}
        pattern: {type: string}
        apply-to: {enum: [all, queues, classic_queues, quorum_queues, streams, exchanges]}
        priority: {type: integer}
        inherit: {type: boolean, description: "Takes missing keys from the next lower policy. Omitted if false."}
        definition: {$ref: "#/components/schemas/Table"}
    PolicyPreview:
      type: object
      properties:
        matched: {type: integer, description: "The queues to which the policy would apply, or no longer apply."}
        changed: {type: integer, description: "The queues whose effective settings would change."}
        overridden: {type: integer, description: "The queues that match, but keep a policy of higher precedence."}
        summary: {type: string, description: "The numbers of queues, as sentences."}
        dropped: *loss_dropped
        at_risk: *loss_at_risk
        uncounted: *loss_uncounted
        complete: *loss_complete
        loss_summary: *loss_summary
        losses: *losses
        queues:
          type: array
          description: The first 100 queues that would change.
          items:
            type: object
            properties:
              name: {type: string}
              changes: {type: array, items: {type: string, description: "For example `max-length: none -> 1000`."}}
              dropped: {type: integer}
        overridden_queues:
          type: array
          description: The first 100 overridden queues.
          items:
            type: object
            properties:
              name: {type: string}
              policy: {type: string, description: "The policy that the queue keeps."}
    Definitions:
      type: object
      properties:
        rabbit_version: {type: string}
        rabbitmq_version: {type: string}
        product_name: {type: string}
        product_version: {type: string}
        users: {type: array, items: {$ref: "#/components/schemas/User"}}
        vhosts: {type: array, items: {$ref: "#/components/schemas/Vhost"}}
        permissions: {type: array, items: {$ref: "#/components/schemas/Permission"}}
        topic_permissions: {type: array, items: {$ref: "#/components/schemas/TopicPermission"}}
        parameters:
          type: array
          items:
            type: object
            properties:
              component: {enum: [operator_policy, vhost-limits]}
              inherit: {type: boolean}
              vhost: {type: string}
              name: {type: string}
              value:
                anyOf:
                  - {$ref: "#/components/schemas/Policy"}
                  - type: object
                    properties: {max-queues: {type: integer}, max-connections: {type: integer}}
        policies: {type: array, items: {$ref: "#/components/schemas/Policy"}}
        queues: {type: array, items: {$ref: "#/components/schemas/Queue"}}
        exchanges: {type: array, items: {$ref: "#/components/schemas/Exchange"}}
        bindings: {type: array, items: {$ref: "#/components/schemas/Binding"}}
    MoveProgress:
      description: Only administrators get the progress. Sealed means that the target has all data and takes over.
      type: object
      properties:
        target: {type: string}
        problem: {type: string}
        phase: {enum: [queued, copying, catching_up, sealed]}
        copied_bytes: {type: integer}
        total_bytes: {type: integer}
        bytes_left: {type: integer}
        seconds_left: {type: integer, description: "An estimate. Missing while there is no progress."}
        elapsed_ms: {type: integer}
    Replica:
      description: Only administrators get the fields after in_sync, and only for the followers of a running leader.
      type: object
      properties:
        node: {type: string}
        in_sync: {type: boolean}
        rebuilding: {type: boolean}
        bytes_left: {type: integer, description: "What a replica that is not in sync has yet to receive."}
        seconds_left: {type: integer, description: "An estimate. Missing while there is no progress."}
        lag_entries: {type: integer, description: "Log entries that the replica has not synced."}
        lag_bytes: {type: integer, description: "The size of those that the leader has in memory."}
    Shard:
      description: Only a replicated shard has home, in_sync, replicas and under_replicated.
      type: object
      properties:
        shard: {type: integer}
        queues: {type: integer}
        node: {type: string, description: "The leader."}
        epoch: {type: integer, description: "Increases with every change of leader."}
        home: {type: string, description: "The preferred leader."}
        in_sync: {type: array, items: {type: string}}
        replicas: {type: array, items: {$ref: "#/components/schemas/Replica"}}
        under_replicated: {type: boolean}
        problem: {type: string, description: "Why the shard is not served."}
        blocked_reason: {type: string}
        move_failure: {type: string}
        move_reason: {type: string, description: "Why the cluster has queued the last move by itself, or empty."}
        pinned: {type: boolean, description: "True if an operator has chosen its node, also during that move."}
        load: {type: number, description: "Its part of its leader's load. Only for monitoring and administrators."}
        follower_load: {type: number, description: "The highest such part among its followers."}
        available: {type: boolean}
        bytes: {type: integer, description: "Only for administrators."}
        move: {oneOf: [{type: "null"}, {$ref: "#/components/schemas/MoveProgress"}]}
    ShardCount:
      type: object
      properties:
        count: {type: integer, description: "The number of shards that the cluster will have."}
    Move:
      type: object
      properties:
        shard: {type: integer}
        target: {type: string}
        rebalance: {type: boolean, description: "Instead of shard and target."}
        bytes_per_second: {type: integer}
        dry_run: {type: boolean}
    PlannedMove:
      type: object
      properties:
        shard: {type: integer}
        bytes: {type: integer}
        source: {type: string}
        target: {type: string}
        bytes_per_second: {type: integer, description: "The rate limit, or 0."}
    PlannedLoad:
      type: object
      properties:
        node: {type: string}
        before: {type: number, description: "The measured load, from 0 to 1."}
        after: {type: number, description: "The estimate for the time after the moves."}
    Planned:
      type: object
      properties:
        moves: {type: array, items: {$ref: "#/components/schemas/PlannedMove"}}
        loads:
          type: array
          description: One entry for each running node. Empty while the cluster has almost no traffic.
          items: {$ref: "#/components/schemas/PlannedLoad"}
    History:
      description: Points and events are in time order. An interval without a sample has no point.
      type: object
      properties:
        step_ms: {type: integer}
        points: {type: array, items: {$ref: "#/components/schemas/HistoryPoint"}}
        events:
          type: array
          description: The cluster's latest events of the period, as in /events.
          items: {$ref: "#/components/schemas/Event"}
    HistoryPoint:
      description: Has the highest message counts of the interval, and the means of other values. Rates are per second.
      type: object
      properties:
        time: {type: integer, description: "The start of the interval, in Unix milliseconds."}
        ready: {type: number}
        unacked: {type: number}
        consumers: {type: number}
        publish_rate: {type: number}
        deliver_rate: {type: number}
        ack_rate: {type: number}
        redeliver_rate: {type: number}
        reject_rate: {type: number}
        discard_rate: {type: number}
        memory_bytes: {type: number, description: "Not for a queue."}
        disk_free_bytes: {type: number, description: "Not for a queue."}
    Event:
      type: object
      properties:
        time: {type: integer, description: "In Unix milliseconds."}
        kind: {enum: [start, failover, move, alarm, alarm_cleared, change]}
        text: {type: string}
        user: {type: string, description: "Only for a change by a logged-in user."}
        token_subject: {type: string, description: "Only if `user` logged in with a token, and so is no local user."}
        vhost: {type: string, description: "Only for a change within a virtual host."}
    BlockedConnections:
      type: object
      properties:
        messages: {type: integer, description: "The most messages that closing the listed connections drops."}
        refused: {type: integer, description: "The blocked connections that the user may see, but not close."}
        text: {type: string, description: "The preview as the command prints it."}
        vhosts:
          type: array
          items:
            type: object
            properties:
              vhost: {type: string}
              messages: {type: integer}
              connections:
                type: array
                items:
                  type: object
                  properties:
                    name: {type: string}
                    user: {type: string}
                    messages: {type: integer}
                    throttle_reason: {type: string}
                    throttle_node: {type: string}
    Attention:
      type: object
      properties:
        total_count: {type: integer, description: "Includes the queues beyond the limit."}
        unavailable: {type: integer, description: "The queues that were not checked, because a node does not answer."}
        partial:
          type: boolean
          description: True if a router did not report its consumers, or there were too many queues to count.
        age_ms: {type: integer, description: "The time since the router began to collect this result."}
        items:
          type: array
          items:
            type: object
            properties:
              vhost: {type: string}
              name: {type: string}
              cause:
                enum: [redelivery_loop, stalled_consumer, no_consumer, prefetch_limit, busy_groups, growing, draining,
                       paused, keys_full, router_memory, stopped, timeout_loop]
              text: {type: string, description: "One sentence. The wording may change."}
              messages_ready: {type: integer}
              messages_unacknowledged: {type: integer}
    Diagnosis:
      type: object
      properties:
        cause:
          enum: [none, unavailable, paused, redelivery_loop, stalled_consumer, no_consumer, resize, rate_limit,
                 prefetch_limit, busy_groups, growing, draining, keys_full, router_memory, stopped, timeout_loop]
        text: {type: string, description: "One sentence, and more during a resize. The wording may change."}
        busiest_keys:
          type: array
          description: Empty unless the queue has keys and the user has read permission.
          items:
            type: object
            properties:
              key: {type: string, description: "The first 100 bytes."}
              share: {type: number, description: "The key's estimated share of the recent arrivals, from 0 to 1."}
    Publisher:
      type: object
      properties:
        connection:
          type: [string, "null"]
          description: Null for the sum of the closed connections that had the same client name, user and address.
        router: {type: string}
        client_name: {type: string}
        user: {type: string}
        peer_host: {type: string}
        vhost: {type: string}
        destination_type: {enum: [queue, exchange]}
        destination: {type: string}
        messages: {type: integer}
        rate: {type: number, description: "Messages per second, averaged over the last few seconds."}
        idle_ms: {type: integer, description: "The time since the last message."}
    MqttClient:
      description: >-
        The members of the connection are null while the client is offline, or if the user may not see the connection.
        A list omits `keep_alive_seconds` and the members after it.
      type: object
      properties:
        client_id: {type: string}
        vhost: {type: string}
        connected: {type: boolean}
        queue: {type: [string, "null"], description: "The session's queue, if it has one."}
        kept: {type: boolean, description: "True if the session outlives its connection."}
        session_expiry_seconds: {type: [integer, "null"], description: "Null if a kept session never expires."}
        expires_in_ms: {type: [integer, "null"], description: "Only while the client is offline."}
        messages: {type: [integer, "null"], description: "The backlog. Null if the queue's node is down."}
        subscription_count: {type: integer}
        connection: {type: [string, "null"], description: "The connection's name in /connections."}
        user: {type: [string, "null"]}
        peer_host: {type: [string, "null"]}
        protocol: {type: [string, "null"]}
        connected_at: {type: [integer, "null"], description: "In Unix milliseconds."}
        keep_alive_seconds: {type: [integer, "null"]}
        will:
          type: [object, "null"]
          properties:
            topic: {type: string}
            qos: {type: integer}
            retain: {type: boolean}
            delay_seconds: {type: integer}
            payload_bytes: {type: integer}
        subscriptions:
          type: array
          description: At most 1,000.
          items:
            type: object
            properties:
              filter: {type: string}
              qos: {type: integer}
              no_local: {type: boolean}
              retain_as_published: {type: boolean}
              suspended: {type: [string, "null"], description: "Why the subscription delivers nothing for now."}
        messages_unacknowledged: {type: [integer, "null"]}
        diagnosis:
          type: object
          properties:
            cause:
              enum: [none, unavailable, offline, refused_connection, no_subscriptions, refused_subscription,
                     suspended_subscription, not_acknowledging, backlog]
            text: {type: string, description: "The wording may change."}
    TopicQuery:
      type: object
      required: [topic]
      properties:
        topic: {type: string, description: "An MQTT topic or filter."}
    RouteQuery:
      type: object
      properties:
        routing_key: {type: string}
        headers: {$ref: "#/components/schemas/Table"}
    Route:
      type: object
      properties:
        queues: {type: integer, description: "The queues that would receive the message."}
        truncated: {type: boolean, description: "True if there are more than 200 steps."}
        steps: {type: array, items: {$ref: "#/components/schemas/RouteStep"}}
        may_be_topic: {type: boolean, description: "True if the exchange is MQTT's and the routing key has a slash."}
    RouteStep:
      description: One exchange or queue. A dead_letter step is taken only if its queue dead-letters the message.
      type: object
      properties:
        via: {enum: [publish, binding, alternate, dead_letter]}
        from: {type: integer, description: "The index of the previous step. Missing in the first step."}
        type: {type: string, description: "`queue`, or an exchange's type. Empty if the exchange does not exist."}
        name: {type: string}
        hidden: {type: boolean, description: "True if the user may not see the object. Its name is then empty."}
        key: {type: string, description: "The binding's key, or the routing key of the message or dead letter."}
        filter: {type: string, description: "The binding's MQTT filter, if it is a subscription."}
        client_id: {type: string, description: "The MQTT client, if the queue is a session's."}
        note: {type: string, description: "Why the path ends here, if that is not obvious, or a remark on a queue."}
    Trace:
      description: >-
        Needs message_id, routing_key, topic or header in every request. A message must match all that are set.
      type: object
      properties:
        id: {type: string, description: "From the previous response. Omit it to start a trace."}
        message_id: {type: string}
        routing_key: {type: string}
        topic: {type: string, description: "An MQTT topic or filter."}
        header: {type: string, description: "A header's name."}
        header_value: {type: string, description: "By default, any value matches."}
        stop: {type: boolean}
    Traced:
      type: object
      properties:
        id: {type: string}
        dropped: {type: integer, description: "Events that did not fit in the buffers."}
        unexamined: {type: integer, description: "Messages that there was no time to examine."}
        incomplete: {type: array, items: {type: string}, description: "Routers and nodes whose events may be missing."}
        events:
          type: array
          description: The events since the previous request.
          items: {$ref: "#/components/schemas/TraceEvent"}
    TraceEvent:
      type: object
      properties:
        time: {type: integer, description: "In Unix milliseconds, by the clock of `member`."}
        kind: {enum: [publish, enqueue, deliver, ack, requeue, dead_letter, discard]}
        member: {type: string, description: "The router or node."}
        message_id: {type: string}
        exchange: {type: string}
        routing_key: {type: string}
        topic: {type: string, description: "The message's MQTT topic, if it has one."}
        queue: {type: string, description: "Empty for a publish."}
        client_id: {type: string, description: "The MQTT client, if the queue is a session's."}
        connection: {type: [string, "null"], description: "The publisher's or the consumer's connection."}
        client: {type: string, description: "Describes that connection, if it is still open."}
        detail: {type: string, description: "For example the reason for a discard."}
