package adminv1

// WarningTrailer is the key of the gRPC trailers in which a call says what it has done that cannot be
// taken back, unless its answer says so. Each value is a sentence in UTF-8, whose wording may change.
const WarningTrailer = "brokerd-warning-bin"

// ClusterTrailer is the trailer of a gRPC health check that holds the ID of the node's cluster. A
// second value is the ID by which the other cluster of a pair knows it, which outlasts a recovery.
const ClusterTrailer = "brokerd-cluster-id"

// ReadinessService is the service name under which a gRPC health check says whether clients should connect
// to the node. A node that is drained, cut off or a standby fails it. The empty name says only that the
// process runs.
const ReadinessService = "readiness"
