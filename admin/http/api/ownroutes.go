package api

// ownRoutes are brokerd's additions to RabbitMQ's API, mainly for the management page.
var ownRoutes = []route{
	{"POST", "brokerd/session", anybody, postSession, `{"user": "", "password": ""}: logs in by a cookie, for pages; needs the header ` + pageHeader, false},
	{"GET", "brokerd/session", management, getSession, "who is logged in, and where he may do something", false},
	{"DELETE", "brokerd/session", anybody, deleteSession, "logs out", false},
	{"PUT", "brokerd/session", anybody, renewSession, "renews the token of a session from single sign-on", false},
	{"GET", "brokerd/sign-on", anybody, listSignOns, "the providers at which the page can sign on", false},
	{"POST", "brokerd/sign-on", anybody, beginSignOn, `{"provider": "", "page": "https://HOST/"}: returns the address to send the browser to`, false},
	{"PUT", "brokerd/sign-on", anybody, finishSignOn, `{"query": "code=...&state=..."}: logs in with the provider's answer`, false},
	{"POST", "brokerd/logins/explain", administrator, explainLogin, `each step of a login, and its rights: {"name": "", "secret": "", "vhost": "", "queue": "", "exchange": "", "routing_key": ""}`, false},

	{"GET", "brokerd/attention", management, listAttention, "queues that are down, and those that grow, are stuck or lose messages, worst first, and why", false},
	{"GET", "brokerd/queues/:vhost/:name", inVHost, summarizeQueue, "how a queue does, what is in force there, and what the user may do with it", false},
	{"GET", "brokerd/exchanges/:vhost/:name", inVHost, summarizeExchange, "the same for an exchange", false},
	{"GET", "brokerd/queues/:vhost/:name/groups", inVHost, messageGroups, "the largest and the oldest message groups, and who holds them; ?count=10", false},
	{"GET", "brokerd/queues/:vhost/:name/messages", inVHost, peekMessages, "shows messages and leaves them where they are; ?from=head, tail or an offset&count=10&bytes=65536", false},
	{"POST", "brokerd/queues/:vhost/:name/redrive", inVHost, redrive, `sends dead letters back to where they came from: {"count": 100, "dry_run": false, "exchange": null}`, false},
	{"POST", "brokerd/queues/:vhost/:name/move", administrator, moveQueue, `{"node": ...}; a long one goes on to move after the answer`, false},
	{"POST", "brokerd/exchanges/:vhost/:name/convert", administrator, convertExchange, `{"type": "quorum"}: copies of its delayed messages, history and deduplication keys`, false},
	{"POST", "brokerd/queues/:vhost/:name/convert", administrator, convertQueue, `{"type": "quorum"}: with its messages, while clients use it; a long one goes on after the answer`, false},

	{"GET", "brokerd/streams", management, listStreams, "streams with their offsets, size, retention and lag", false},
	{"GET", "brokerd/streams/:vhost", inVHost, listStreams, "the same in one virtual host", false},
	{"POST", "brokerd/streams/:vhost/:name/trim", inVHost, trimStream, `deletes the oldest messages: {"before": "7D", "dry_run": false}; also an offset or a time`, false},
	{"PUT", "brokerd/streams/:vhost/:name/offsets/:consumer", inVHost, resetOffset, `sets where a consumer resumes: {"to": "first"}; also next, an offset, a time or an age`, false},
	{"DELETE", "brokerd/streams/:vhost/:name/offsets/:consumer", inVHost, deleteOffset, "deletes a stored offset", false},
	{"GET", "brokerd/super-streams", management, listSuperStreams, "super streams with their partitions", false},

	{"GET", "brokerd/mqtt/sessions", management, listMQTTSessions, "persistent MQTT sessions with their subscriptions", false},
	{"GET", "brokerd/mqtt/sessions/:vhost", inVHost, listMQTTSessions, "the same in one virtual host", false},
	{"DELETE", "brokerd/mqtt/sessions/:vhost/:client", inVHost, deleteMQTTSession, "deletes a session and disconnects its client", false},
	{"GET", "brokerd/mqtt/retained/:vhost", inVHost, listRetained, "retained messages, 100 at a time; ?filter= a topic filter&from= the last answer's next", false},
	{"DELETE", "brokerd/mqtt/retained/:vhost", inVHost, deleteRetained, "deletes those that ?filter= matches", false},

	{"POST", "brokerd/explain/:vhost", inVHost, explainRoute, `where a message would go, and why: {"exchange": "", "routing_key": "", "headers": {}}`, false},
	{"GET", "brokerd/topology/:vhost", inVHost, getTopology, "bindings with the rates at both ends; ?exchange= or ?queue=: around that one; ?dead_letters=true: and where dead letters go", false},
	{"POST", "brokerd/trace", administrator, trace, `what happens to messages, one JSON object a line while the request lasts: {"vhost": "/", "queue": "", "exchange": null, "message_id": ""}`, false},
	{"POST", "brokerd/policies/:vhost/:name/preview", policymaker, previewPolicy, "what a policy would change if it were saved like this", false},
	{"POST", "brokerd/operator-policies/:vhost/:name/preview", administrator, previewPolicy, "the same for an operator policy", false},

	{"GET", "brokerd/migration", monitoring, getMigration, "the migration from RabbitMQ: what is left, what has moved, who is connected; ?max_queues=", false},
	{"POST", "brokerd/migration/plan", administrator, planMigration, `what a start would do: {"from": "http://USER:PASSWORD@HOST:15672", "vhosts": [], "quorum": "", "amqp": [], "ca": "", "prefetch": 256}`, false},
	{"POST", "brokerd/migration/start", administrator, startMigration, "imports the definitions and starts to move messages; the same body", false},
	{"POST", "brokerd/migration/finish", administrator, finishMigration, `begins to drain RabbitMQ: {"restart_delays": false, "ignore_idle_clients": false, "only_chosen": false}`, false},
	{"POST", "brokerd/migration/abort", administrator, abortMigration, `begins to move messages back; the same body, or {"force": true}`, false},

	{"GET", "brokerd/cluster", monitoring, getCluster, "nodes, zones and alarms", false},
	{"GET", "brokerd/rebalance", administrator, planRebalance, "the moves that a rebalance would make", false},
	{"GET", "brokerd/doctor", monitoring, diagnose, "what is wrong or may become so, and what to do", false},
	{"POST", "brokerd/nodes/:node/drain", administrator, drainNode, "takes clients and queues off a node; it goes on after the answer", false},
	{"POST", "brokerd/nodes/:node/resume", administrator, resumeNode, "lets the node take part again", false},
}
