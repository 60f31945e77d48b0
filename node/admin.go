package node

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"syscall"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// openAdmin opens the admin API on the Unix socket, and on TCP if that is configured.
func (n *Node) openAdmin(ctx context.Context) error {
	var err error
	if n.admin, err = admin.New(admin.Options{
		Broker: n.broker, AMQP: n.server, Host: host{n}, Peers: n.peers, Join: n.join, Control: n.inbox.control, Logs: n.logs, Logger: n.log,
		Links: n.jobs, Standby: n.standby, Plugins: rabbit.BuiltIn, ApplyPlugins: n.applyPlugins, Machine: n.cfg.Machine,
		Ready: func() bool { return n.notReady() == "" && n.broker.State().Serves() },
	}); err != nil {
		return err
	}
	n.adminPeers.Open(n.admin)
	if err := n.admin.ListenLocal(n.dir.Path()); err != nil {
		return err
	}
	return n.listenAdmin(ctx)
}

// listenAdmin opens the admin API on TCP.
func (n *Node) listenAdmin(ctx context.Context) error {
	c := &n.cfg.Admin
	if c.Listen == "" {
		return nil
	}
	var secure *tls.Config
	if c.Cert != "" {
		source, err := adminCertificates(n.cfg, n.log)
		if err != nil {
			return err
		}
		n.adminCerts.Store(source)
		secure = source.Config()
	}
	err := n.admin.Listen(ctx, c.Listen, secure, c.Insecure)
	if err != nil && n.optional("admin.listen") && syserr.Is(err, syscall.EADDRINUSE) {
		n.log.Warn("no admin API on TCP, because the default address is in use; admin.listen sets another one, or none",
			"admin.listen", c.Listen)
		return nil
	}
	return err
}

// AdminAddr returns the address on which the admin API is served on TCP, "" if it is not.
func (n *Node) AdminAddr() string {
	if n.admin == nil || n.admin.Addr() == nil {
		return ""
	}
	return n.admin.Addr().String()
}

// peers returns connections to the other nodes of the cluster.
func (n *Node) peers() map[string]grpc.ClientConnInterface {
	if n.links == nil {
		return nil
	}
	conns := make(map[string]grpc.ClientConnInterface)
	for m := range n.broker.State().Nodes() {
		if m.Name == n.dir.NodeID() {
			continue
		}
		if conn, err := n.links.Conn(m.Name); err == nil {
			conns[m.Name] = conn
		}
	}
	return conns
}

// host is the node as the admin API sees it.
type host struct{ *Node }

// Usage implements admin.Host.
func (h host) Usage() admin.Usage {
	cfg := h.live.Load()
	stored := h.store.Stats()
	u := admin.Usage{
		Memory: h.memoryUsed(), MemoryLimit: cfg.Memory.Watermark(), MessageMemory: h.memory.Resident(),
		DiskFree: h.store.FreeBytes(), DiskMin: h.diskLimit(), Store: stored.Disk + h.broker.Leaders().Replicas().SegmentBytes(),
		Release: Release, MaxClientConnections: h.cfg.AMQP.MaxConnections, DiskReads: stored.Loads, DiskWrites: stored.Commits,
	}
	u.HTTPLoginsAccepted, u.HTTPLoginsRefused = h.httpLogins()
	if path := h.cfg.Log.File.Path; path != "" {
		u.LogFile, _ = filepath.Abs(path) // empty without a working directory
	}
	for _, m := range h.cfg.AMQP.Mechanisms {
		if m != "ANONYMOUS" || h.cfg.AMQP.AnonymousUser != "" {
			u.Mechanisms = append(u.Mechanisms, m)
		}
	}
	u.Plugins = (*doctor.PluginList)(cfg.Plugins)
	u.FDs, u.MaxFDs = descriptors()
	u.FewFDs = socket.Scarce(socket.Spare())
	if err := h.storeTrouble(); err != nil {
		u.StoreTrouble, u.StoreRemedy = err.Error(), remedyOf(h.clusterID(), err)
	}
	u.Crashes = h.crashes
	u.StrayDirs = h.strayDirs
	h.describeDamage(&u)
	return u
}

// Listeners implements admin.Host.
func (h host) Listeners() (list []admin.Listener) {
	add := func(protocol string, addresses ...string) {
		for _, a := range addresses {
			if a != "" {
				list = append(list, admin.Listener{Protocol: protocol, Address: a})
			}
		}
	}
	for _, p := range h.cfg.Protocols() {
		add(p.Name, h.ProtocolAddrs(p.Section, false)...)
		add(p.TLSName, h.ProtocolAddrs(p.Section, true)...)
	}
	add("admin", filepath.Join(h.DataDir(), "admin.sock"), h.AdminAddr())
	for _, l := range h.listeners.Load().http {
		add(l.protocol, l.Addr().String())
	}
	if h.links != nil {
		add("cluster", h.links.Addr().String())
	}
	return list
}

// Settings implements admin.Host.
func (h host) Settings() (list []admin.Setting) {
	for _, s := range h.live.Load().Show() {
		list = append(list, admin.Setting{Key: s.Key, Value: s.Value, Default: s.Default, Help: s.Help, Live: s.Live, Shared: s.Shared})
	}
	return list
}

// DataDir implements admin.Host.
func (h host) DataDir() string {
	if path, err := filepath.Abs(h.dir.Path()); err == nil {
		return path
	}
	return h.dir.Path()
}
