package main

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"helm.sh/helm/v3/pkg/chart"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"sigs.k8s.io/yaml"
)

// cluster has the objects, in YAML, that the lookups of the chart find.
type cluster []string

// GetClientFor implements engine.ClientProvider.
func (c cluster) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	var objects []runtime.Object
	for _, text := range c {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(text), o); err != nil {
			return nil, false, err
		}
		o.SetNamespace("default")
		objects = append(objects, o)
	}
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(apiVersion, kind))
	lists := map[schema.GroupVersionResource]string{resource: kind + "List"}
	return fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists, objects...).Resource(resource), true, nil
}

// rendered returns the objects of one kind that the chart makes.
func rendered[T any](c *chart.Chart, set string) (list []T, err error) {
	objects, err := render(c, set, nil)
	for _, text := range objects {
		if strings.Contains(text, "\nkind: "+reflect.TypeFor[T]().Name()+"\n") {
			var o T
			err = errors.Join(err, yaml.Unmarshal([]byte(text), &o))
			list = append(list, o)
		}
	}
	return list, err
}

// refuses returns an error unless the chart fails with this advice.
func refuses(c *chart.Chart, set string, in cluster, advice string) error {
	if _, err := render(c, set, in); err == nil || !strings.Contains(err.Error(), advice) {
		return fmt.Errorf("values %q: got %v, want a refusal with %q", set, err, advice)
	}
	return nil
}

// checkSecrets checks that no way to render the chart changes the secrets of a release.
func checkSecrets(c *chart.Chart) error {
	installed, err := render(c, "", cluster{})
	if err != nil {
		return err
	}
	kept := slices.DeleteFunc(slices.Clone(installed), func(o string) bool { return !strings.Contains(o, "helm.sh/resource-policy: keep") })
	if again, err := render(c, "", kept); err != nil || !slices.Equal(again, installed) {
		return errors.Join(errors.New("an installation after helm uninstall differs from the first"), err)
	}
	first, err := render(c, secrets, nil)
	if err != nil {
		return err
	}
	if second, err := render(c, secrets, nil); err != nil || !slices.Equal(first, second) {
		return errors.Join(errors.New("two runs of helm template differ"), err)
	}
	return errors.Join(refuses(c, "password=p", nil, "existingSecret"), refuses(c, "clusterSecret=s", nil, "existingSecret"),
		refuses(c, "clusterSecret=another", installed, "former_secret"))
}

// checkScaling checks that helm upgrade takes pods away only when their nodes have left.
func checkScaling(c *chart.Chart) error {
	installed, err := render(c, "", cluster{})
	if err != nil {
		return err
	}
	with := func(ready string) cluster {
		return append(slices.Clone(installed),
			`{apiVersion: v1, kind: Pod, metadata: {name: brokerd-2}, status: {conditions: [{type: Ready, status: "`+ready+`"}]}}`)
	}
	_, left := render(c, "replicas=1", with("False"))
	_, stopped := render(c, "replicas=0", with("True"))
	_, grown := render(c, "replicas=5", with("True"))
	return errors.Join(left, stopped, grown, refuses(c, "replicas=1", with("True"), "cluster leave"))
}

// checkExposure checks which ports can be reached from outside the cluster.
func checkExposure(c *chart.Chart) error {
	for set, want := range map[string][]string{
		"service.type=LoadBalancer":                           {"amqp"},
		"service.type=NodePort":                               {"amqp"},
		"service.type=LoadBalancer,config.http.insecure=true": {"amqp", "http"},
		"service.type=LoadBalancer,tls.secretName=tls":        {"amqp", "amqps", "http"},

		"service.type=NodePort,stomp.enabled=true,web_amqp.enabled=true,web_mqtt.enabled=true": {"amqp", "stomp", "web-amqp", "web-mqtt"},
		"service.type=NodePort,mqtt.enabled=true,web_stomp.enabled=true,tls.secretName=tls":    {"amqp", "amqps", "mqtt", "mqtts", "web-stomp", "web-stomps", "http"},
		"service.type=NodePort,stream.enabled=true":                                            {"amqp", "stream"},
		"service.type=NodePort,stream.enabled=true,tls.secretName=tls":                         {"amqp", "amqps", "stream", "streams", "http"},
	} {
		services, err := rendered[corev1.Service](c, secrets+",backup.enabled=true,"+set)
		if err != nil {
			return err
		}
		var exposed []string
		for _, s := range services {
			for _, p := range s.Spec.Ports {
				if s.Spec.Type != "" && s.Spec.Type != corev1.ServiceTypeClusterIP {
					exposed = append(exposed, p.Name)
				}
			}
		}
		if !slices.Equal(exposed, want) {
			return fmt.Errorf("values %q expose %v, want %v", set, exposed, want)
		}
	}
	return nil
}

// checkClaims checks that a pod uses the volume for backups at once, so that it gets bound. A hook
// would not do: helm runs that before the claim is there, or after it has waited for it.
func checkClaims(c *chart.Chart) error {
	jobs, err := rendered[batchv1.Job](c, everything)
	if err != nil {
		return err
	}
	for _, job := range jobs {
		for _, v := range job.Spec.Template.Spec.Volumes {
			if claim := v.PersistentVolumeClaim; claim != nil && claim.ClaimName == "brokerd-backup" && job.Annotations["helm.sh/hook"] == "" {
				return nil
			}
		}
	}
	return errors.New("no job binds the volume for backups")
}
