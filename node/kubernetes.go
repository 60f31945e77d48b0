package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
)

const (
	serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	zoneLabel         = "topology.kubernetes.io/zone"
)

// withMachineZone adds the tag zone as node.kubernetes_node says. A failure stops the start, because
// a node that came back without its zone would make replicas move.
func withMachineZone(ctx context.Context, cfg *config.Config) (*config.Config, error) {
	if cfg.Node.KubernetesNode == "" || slices.ContainsFunc(cfg.Node.Tags, func(tag string) bool { return strings.HasPrefix(tag, "zone=") }) {
		return cfg, nil
	}
	labels, err := machineLabels(ctx, cfg.Node.KubernetesNode)
	if err != nil {
		return nil, fmt.Errorf("node.kubernetes_node: cannot read the zone of %s: %w", cfg.Node.KubernetesNode, err)
	}
	tagged := *cfg
	if zone := labels[zoneLabel]; zone != "" {
		tagged.Node.Tags = append(slices.Clone(cfg.Node.Tags), "zone="+zone)
	}
	return &tagged, nil
}

// machineLabels asks the API server of this pod for the labels of a Node object.
func machineLabels(ctx context.Context, name string) (map[string]string, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return nil, errors.New("this process does not run in a pod")
	}
	token, err := os.ReadFile(serviceAccountDir + "token")
	if err != nil {
		return nil, err
	}
	trust, err := certs.Client(certs.Options{Field: "serviceaccount", CA: serviceAccountDir + "ca.crt"})
	if err != nil {
		return nil, err
	}
	address := "https://" + net.JoinHostPort(host, os.Getenv("KUBERNETES_SERVICE_PORT")) + "/api/v1/nodes/" + url.PathEscape(name)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	answer, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the API server answers %s", answer.Status)
	}
	var node struct {
		Metadata struct{ Labels map[string]string }
	}
	err = json.NewDecoder(io.LimitReader(answer.Body, 4<<20)).Decode(&node)
	return node.Metadata.Labels, err
}
