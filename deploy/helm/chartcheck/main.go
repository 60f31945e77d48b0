// Command chartcheck lints the chart of brokerd as helm lint does, renders it with several values
// as helm template does, and reports every object with a field that its type in Kubernetes does not
// know. It checks the rules in rules.go, and writes the releases that ../pods.py runs to a file. It
// is a module of its own, so that brokerd does not depend on Kubernetes.
//
//	go run -C deploy/helm/chartcheck . chart.yaml
package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"helm.sh/helm/v3/pkg/lint"
	"helm.sh/helm/v3/pkg/lint/support"
	"helm.sh/helm/v3/pkg/releaseutil"
	"helm.sh/helm/v3/pkg/strvals"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	"sigs.k8s.io/yaml"
)

const directory = "../brokerd"

// elsewhere are kinds that others define.
var elsewhere = []string{"ServiceMonitor", "PrometheusRule"}

// everything switches on what is off by default.
const everything = "replicas=5,existingSecret=mine,antiAffinity=hard,definitions=\\{\\},config.queue.resident_bytes=64MiB,backup.enabled=true," +
	"backup.rate=50MiB,monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.labels.team=mq,storage.className=fast,nodeSelector.disk=ssd," +
	"tls.secretName=tls,service.type=LoadBalancer"

// secrets are needed without a cluster.
const secrets = "password=secret,clusterSecret=0123456789abcdef0123456789abcdef"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: chartcheck FILE")
		os.Exit(64)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(output string) error {
	c, err := loader.Load(directory)
	if err != nil {
		return err
	}
	releases := map[string]string{}
	for name, set := range map[string]string{
		"defaults": secrets, "everything": everything,
		"five":  secrets + ",backup.enabled=true,replicas=5",
		"three": secrets + ",backup.enabled=true",
		"one":   secrets + ",backup.enabled=true,replicas=1",
		"tls":   secrets + ",backup.enabled=true,replicas=1,tls.secretName=tls",
	} {
		values, err := strvals.Parse(set)
		if err != nil {
			return err
		}
		for _, m := range lint.All(directory, values, "default", true).Messages {
			if m.Severity >= support.WarningSev {
				return m
			}
		}
		objects, err := render(c, set, nil)
		if err != nil {
			return err
		}
		if err := validate(objects); err != nil {
			return err
		}
		fmt.Printf("%s: %d objects are valid\n", name, len(objects))
		releases[name] = strings.Join(objects, "\n---\n")
	}
	if err := errors.Join(checkSecrets(c), checkScaling(c), checkExposure(c), checkClaims(c)); err != nil {
		return err
	}
	text, err := yaml.Marshal(releases)
	if err != nil {
		return err
	}
	return os.WriteFile(output, text, 0o600)
}

// render returns the objects of a release that is called brokerd: as helm install makes them in a
// cluster, or as helm template does if that is nil.
func render(c *chart.Chart, line string, in cluster) (objects []string, err error) {
	set, err := strvals.Parse(line)
	if err != nil {
		return nil, err
	}
	values, err := chartutil.ToRenderValues(c, set, chartutil.ReleaseOptions{Name: "brokerd", Namespace: "default", IsInstall: true}, nil)
	if err != nil {
		return nil, err
	}
	var files map[string]string
	if in == nil {
		files, err = engine.Render(c, values)
	} else {
		files, err = engine.RenderWithClientProvider(c, values, in)
	}
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		documents := releaseutil.SplitManifests(files[name])
		for _, key := range slices.Sorted(maps.Keys(documents)) {
			objects = append(objects, documents[key])
		}
	}
	return objects, nil
}

func validate(objects []string) error {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{appsv1.AddToScheme, batchv1.AddToScheme, corev1.AddToScheme, policyv1.AddToScheme} {
		if err := add(scheme); err != nil {
			return err
		}
	}
	decoder := json.NewSerializerWithOptions(json.DefaultMetaFactory, scheme, scheme, json.SerializerOptions{Yaml: true, Strict: true})
	var wrong []error
	for _, o := range objects {
		if slices.ContainsFunc(elsewhere, func(kind string) bool { return strings.Contains(o, "\nkind: "+kind+"\n") }) {
			continue
		}
		if _, _, err := decoder.Decode([]byte(o), nil, nil); err != nil {
			wrong = append(wrong, fmt.Errorf("%w in\n%s", err, o))
		}
	}
	return errors.Join(wrong...)
}
