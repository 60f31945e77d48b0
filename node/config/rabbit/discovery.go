package rabbit

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	discoveryKey = "cluster_formation.peer_discovery_backend"
	sizeHintKey  = "cluster_formation.target_cluster_size_hint"
	// usualSize is the number of pods that are asked by name if the size is unknown.
	usualSize = 3
)

// podHost matches the host of a StatefulSet's pod: the prefix, the ordinal, and the headless service.
var podHost = regexp.MustCompile(`^([^.]+-)\d+(\..+)?$`)

// discovery returns the backend's short name, which is "" for classic_config, and its entry.
func (t *translator) discovery() (string, *entry) {
	e := t.take(discoveryKey)
	switch name := strings.TrimPrefix(e.or("classic"), "rabbit_peer_discovery_"); {
	case strings.Contains(name, "classic"), name == "config":
		return "", e
	case name == "kubernetes":
		return "k8s", e
	default:
		return name, e
	}
}

// discover translates the backends other than classic_config.
func (t *translator) discover(host, port string) {
	switch backend, from := t.discovery(); {
	case backend == "":
	case backend == "k8s" && t.filesOnly:
		t.fail(from, "depends on the pod's name: set cluster.discover to the headless service instead")
	case backend == "k8s":
		t.discoverPods(host, port, from)
	case backend != "dns":
		t.fail(from, "brokerd has only classic_config, k8s and dns: use dns with a name that resolves to all nodes, such as that of a Consul service")
	default:
		name := t.take("cluster_formation.dns.hostname")
		if name == nil {
			t.fail(from, "needs cluster_formation.dns.hostname")
		}
		t.set("cluster.discover", address(name.or(""), port), name)
	}
}

// discoverPods derives the names of the other pods from this one's. The first one is the founder.
func (t *translator) discoverPods(host, port string, from *entry) {
	m := podHost.FindStringSubmatch(host)
	if m == nil {
		t.fail(from, "%q is not a pod of a StatefulSet: set RABBITMQ_NODENAME to rabbit@NAME-ORDINAL.SERVICE.NAMESPACE", host)
		return
	}
	start := t.take("cluster_formation.k8s.ordinal_start")
	first, err := strconv.Atoi(start.or("0"))
	if err != nil || first < 0 {
		t.fail(start, "%q is not an ordinal", start.value)
	}
	size, _ := strconv.Atoi(t.take(sizeHintKey).or("")) // cluster.target_size checks it
	if size < 1 {
		size = usualSize
	}
	pod := func(i int) string { return address(m[1]+strconv.Itoa(first+i)+m[2], port) }
	var pods []string
	for i := range min(size, 1000) {
		pods = append(pods, pod(i))
	}
	if e := t.take("cluster_formation.k8s.seed_node"); e != nil {
		_, name, _ := strings.Cut(e.value, "@")
		if name == "" {
			t.fail(e, "%q is not a node name such as rabbit@host", e.value)
		}
		seed := address(name, port)
		pods = append([]string{seed}, slices.DeleteFunc(pods, func(p string) bool { return p == seed })...)
	}
	t.set("cluster.initial", pods, from)
	if m[2] == "" { // the service is unknown, but DNS still tells whether there is a second pod
		t.set("cluster.discover", pod(1), from)
	} else {
		t.set("cluster.discover", address(m[2][1:], port), from)
	}
}
