package spans

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/internal/dial"
)

// defaultTimeout is OpenTelemetry's limit for one export, in milliseconds.
const defaultTimeout = 10_000

// httpOptions makes the exporter connect through package dial. The SDK takes a dialer only with a
// whole client, to which it does not apply the variables for TLS and the timeout.
func httpOptions(log *slog.Logger) []otlptracehttp.Option {
	secure, err := certs.Client(certs.Options{CA: variable("CERTIFICATE"), Cert: variable("CLIENT_CERTIFICATE"), Key: variable("CLIENT_KEY")})
	if err != nil {
		return nil // the SDK complains of the variable, and goes on without it
	}
	millis := positive(log, "OTEL_EXPORTER_OTLP_TIMEOUT", defaultTimeout)
	millis = positive(log, "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", millis)
	timeout := time.Duration(millis) * time.Millisecond
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dial.Watched, ForceAttemptHTTP2: true,
		TLSClientConfig: secure, TLSHandshakeTimeout: timeout, IdleConnTimeout: time.Minute}
	client := &http.Client{Transport: dial.NewPool(transport, dial.All), Timeout: timeout} // OTLP allows duplicates
	return []otlptracehttp.Option{otlptracehttp.WithHTTPClient(client)}
}

// grpcOptions does the same for gRPC, unless there is a proxy, which only gRPC's own dialer uses.
func grpcOptions(address string) []otlptracegrpc.Option {
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if err != nil || proxy != nil {
		return nil
	}
	connect := func(ctx context.Context, to string) (net.Conn, error) { return dial.Watched(ctx, "tcp", to) }
	return []otlptracegrpc.Option{otlptracegrpc.WithDialOption(grpc.WithContextDialer(connect))}
}

// Expiries lists the certificates that the variables name for the connection to the collector.
func Expiries() []certs.Expiry {
	return certs.FileExpiries(variable("CLIENT_CERTIFICATE"), variable("CERTIFICATE"))
}
