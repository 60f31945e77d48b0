// Package network provides authenticated connections between the nodes of a cluster, and detects
// nodes that stop responding. It knows nothing of queues or metadata.
//
// Each node has one listener. A connection carries Raft messages ([Network.Transport]), gRPC
// ([Network.Conn], [Network.Server]) or a raw byte stream ([Network.Dial], [Network.OnStream]).
// Package node calls [Listen]; the cluster packages register their services and then call
// [Network.Serve].
//
// Callers name nodes by id. An address book on disk maps ids to addresses. Every handshake updates
// it, as does [Network.Learn], so a node may change its address. The book also keeps what host
// names have last resolved to, for the time in which the name server fails.
//
// # Authentication
//
// A connection starts with mutual TLS 1.3, if configured. In the handshake that follows, each side
// sends its node id, cluster id, protocol versions and 32 random bytes. Each then proves that it
// knows the shared secret, with an HMAC-SHA256 over its role, both introductions and the TLS
// session. A proof cannot be reflected, replayed, or used with altered introductions, and the
// secret is never sent.
//
//   - A secret alone authenticates only the handshake. An attacker on the path can read and change
//     the traffic after it, so untrusted networks need TLS. A recorded handshake allows offline
//     guessing, so the secret should be random (openssl rand -hex 32).
//   - With TLS alone, every holder of a certificate from the configured authority is trusted. That
//     authority must sign for this cluster only.
//   - With neither, the package listens on and talks to loopback addresses only, and trusts all
//     users of the machine.
//
// Before the proof, a refusal reveals only a mismatch of protocol, TLS or secret. An attacker on
// the path can forge such a refusal, and any refusal if there is no secret. Callers should log
// errors like [ErrForeignCluster] and retry, and must never discard data because of them.
//
// # Failures
//
// Each node passed to [Network.Watch] sends heartbeats on a dedicated connection. If they stop,
// [Network.Silent] reports it; all Raft groups share this verdict. If the node still answers
// through a third node, all connections to it are relayed through that node until the direct path
// is stable again. TLS and the handshake run end to end, so a relay needs no extra trust. A link
// that carries heartbeats but no large packets counts as cut 6 to 9 s after it has lost one
// ([Network.Choked]).
//
// Reading a Raft request fails when its sender is silent, or after 10 s without progress. A hung
// gRPC connection is detected within about 6 s by a ping every other second, and reconnects
// automatically. On Linux the kernel also closes any connection whose data is unacknowledged for 5
// s.
//
// # Second processes
//
// A node talks to one process of each other node. It refuses a second one while the first answers,
// and that one then stays out for good ([Network.StayOut], duplicate_node.go). A starting process
// that can call but cannot be called keeps nobody out, and cannot be elected (callback.go). A node
// that has merely got a member's address is not invited to its cluster ([Network.Inviters]).
//
// # Limits
//
// A handshake may take 5 s. At most 64 run at once, 48 of them from one address. At most 4096
// connections are open, and the address book holds 1024 nodes.
//
// # Concurrency
//
// A Network is safe for concurrent use. Its goroutines end with [Network.Close].
package network
