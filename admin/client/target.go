package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/brokerd/brokerd/admin/socket"
	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/shell"
	netsocket "github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/textfile"
)

// DefaultPort is the port of addresses that name none: that of brokerd's admin.listen.
const DefaultPort = 8672

// DefaultDataDir is the data directory of a node that was started without one.
const DefaultDataDir = "./brokerd-data"

// SystemDataDir is the data directory that the packages and the systemd unit use.
const SystemDataDir = "/var/lib/brokerd"

// FindDataDir returns the first of dirs with a socket or no access, else the first that exists.
func FindDataDir(dirs ...string) string {
	for _, path := range []func(string) string{socket.Path, filepath.Clean} {
		for _, dir := range dirs {
			if _, err := os.Stat(path(dir)); err == nil || errors.Is(err, fs.ErrPermission) {
				return dir
			}
		}
	}
	return dirs[0]
}

// MaxRequest bounds requests and responses in bytes. Definitions travel as one message.
const MaxRequest = 256 << 20

const (
	maxAddresses   = 64
	connectTimeout = 3 * time.Second // for each address, before the next one is tried
)

// Target names one or more nodes of a cluster, and the credentials for them.
type Target struct {
	// Addresses (host[:port]) are tried in order. Without any, the socket in DataDir is used.
	Addresses []string
	// DataDir is the data directory of the node on this machine.
	DataDir string
	// User and Password to log in with; unused for the socket.
	User, Password string
	// Token, if not nil, returns the OAuth 2 access token for a request, in place of User.
	Token func() string
	// TLS enables encryption.
	TLS bool
	// CA is a file of trusted authorities; empty for the system's.
	CA string
	// Cert and Key are the files of a client certificate. Set both or neither.
	Cert, Key string
	// ServerName is expected in the node's certificate; empty for the host of the address.
	ServerName string
	// SkipVerify accepts any certificate.
	SkipVerify bool
	// Plaintext allows sending the password to other machines without TLS.
	Plaintext bool
	// Machine has the socket.
	Machine machine.Machine
	// Tunnel, if set, opens a connection to the socket of the node at the only address.
	Tunnel func(context.Context) (net.Conn, error)
}

// Local reports whether the target is the socket of the node on this machine.
func (t Target) Local() bool { return len(t.Addresses) == 0 }

// String names the target for errors.
func (t Target) String() string {
	if t.Local() {
		return socket.Path(t.DataDir)
	}
	return strings.Join(t.Addresses, ",")
}

// Validate normalizes the addresses and checks t without connecting. Errors carry exit codes.
func (t *Target) Validate() error {
	if len(t.Addresses) > maxAddresses {
		return Problemf(ExitUsage, "%d addresses are given, at most %d can be used", len(t.Addresses), maxAddresses)
	}
	for i, a := range t.Addresses {
		address, err := withPort(a)
		if err != nil {
			return &Problem{ExitUsage, err}
		}
		t.Addresses[i] = address
	}
	if (t.Cert == "") != (t.Key == "") {
		return Problemf(ExitUsage, "--tls-cert and --tls-key go together, but only one is set")
	}
	if t.Local() || t.TLS || t.User == "" && t.Token == nil || t.Plaintext {
		return nil
	}
	secret := fmt.Sprintf("the password of %q", t.User)
	if t.Token != nil {
		secret = "the access token"
	}
	for _, a := range t.Addresses {
		if !netsocket.IsLoopbackAddress(a) {
			return Problemf(ExitUsage, "%s would go to %s unencrypted: use --tls (or --tls-ca), or allow it with --insecure-plaintext", secret, a)
		}
	}
	return nil
}

func withPort(a string) (string, error) {
	host, port, err := net.SplitHostPort(a)
	if err != nil {
		host, port = strings.Trim(a, "[]"), strconv.Itoa(DefaultPort)
		if strings.Contains(host, ":") && net.ParseIP(host) == nil {
			return "", fmt.Errorf("address %q is not host:port, such as broker1:%d or [::1]:%d", a, DefaultPort, DefaultPort)
		}
	}
	if n, err := strconv.ParseUint(port, 10, 16); host == "" || err != nil || n == 0 {
		return "", fmt.Errorf("address %q is not host:port, such as broker1:%d or [::1]:%d", a, DefaultPort, DefaultPort)
	}
	return net.JoinHostPort(host, port), nil
}

// Dial prepares a connection, which is made by the first request. Errors carry exit codes.
func (t Target) Dial() (*grpc.ClientConn, error) {
	options := []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxRequest), grpc.MaxCallSendMsgSize(MaxRequest)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: connectTimeout}),
		grpc.WithUserAgent("brokerctl"),
		grpc.WithDisableServiceConfig(),
		grpc.WithUnaryInterceptor(t.failOver),
		grpc.WithStreamInterceptor(watchChanges),
	}
	if t.Tunnel != nil {
		return dialThrough(t.Tunnel, options)
	}
	if t.Local() {
		return t.dialSocket(options)
	}
	transport := insecure.NewCredentials()
	if t.TLS {
		config, err := t.tlsConfig()
		if err != nil {
			return nil, err
		}
		transport = credentials.NewTLS(config)
	}
	// Without pings, a command that only listens would never notice that its connection is lost.
	pings := keepalive.ClientParameters{Time: 15 * time.Second, Timeout: time.Minute}
	if len(t.Addresses) > 1 { // give up a silent node while a request still has time for the next
		pings = keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}
	}
	options = append(options, grpc.WithTransportCredentials(transport), grpc.WithKeepaliveParams(pings))
	if t.Token != nil {
		options = append(options, grpc.WithPerRPCCredentials(bearer(t.Token)))
	} else if t.User != "" {
		options = append(options, grpc.WithPerRPCCredentials(basic{t.User, t.Password}))
	}
	addresses := make([]resolver.Address, len(t.Addresses))
	for i, a := range t.Addresses {
		addresses[i] = resolver.Address{Addr: a, ServerName: t.ServerName}
		if host, _, err := net.SplitHostPort(a); err == nil && t.ServerName == "" {
			addresses[i].ServerName = host
		}
	}
	// The default balancer tries the addresses in order and stays with the first that works.
	nodes := manual.NewBuilderWithScheme("nodes")
	nodes.InitialState(resolver.State{Addresses: addresses})
	return grpc.NewClient("nodes:///brokerd", append(options, grpc.WithResolvers(nodes))...)
}

// startHint leads to the cause if a node exits at once, as it does after a typo in its configuration.
var startHint = "if it does not start, read its log and run '" + shell.Server("config check") + "'"

func (t Target) dialSocket(options []grpc.DialOption) (*grpc.ClientConn, error) {
	path := socket.Path(t.DataDir)
	dial := socket.Dial
	switch _, err := os.Stat(path); {
	case t.Machine.Simulator != nil:
		dial = t.Machine.Simulator.Dial
	case errors.Is(err, fs.ErrNotExist):
		return nil, Problemf(ExitUnavailable,
			"there is no node with the socket %s: start brokerd, or say where it is with --data-dir or --address; %s", path, startHint)
	case errors.Is(err, fs.ErrPermission):
		return nil, Problemf(ExitPermission, "the socket %s is only for the user who runs brokerd: become that user, or use --address and --user", path)
	case err != nil:
		return nil, &Problem{ExitUnavailable, err}
	}
	return dialThrough(func(ctx context.Context) (net.Conn, error) { return dial(ctx, path) }, options)
}

func dialThrough(dial func(context.Context) (net.Conn, error), options []grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///localhost", append(options,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) }))...)
}

func (t Target) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName, InsecureSkipVerify: t.SkipVerify}
	if t.CA != "" {
		pem, err := textfile.ReadPEM(t.CA)
		if err != nil {
			return nil, FileProblem(fmt.Errorf("--tls-ca: %w", err))
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, Problemf(ExitData, "--tls-ca: %s holds no certificate in PEM", t.CA)
		}
	}
	if t.Cert != "" {
		pair, err := textfile.KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, FileProblem(fmt.Errorf("--tls-cert, --tls-key: %w", err))
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// basic sends user and password with each request.
type basic struct{ user, password string }

func (b basic) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(b.user+":"+b.password))}, nil
}

// RequireTransportSecurity is false because Target.Validate makes that decision.
func (b basic) RequireTransportSecurity() bool { return false }

// bearer sends an access token with each request.
type bearer func() string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + b()}, nil
}

// RequireTransportSecurity is false because Target.Validate makes that decision.
func (b bearer) RequireTransportSecurity() bool { return false }
