package doctor

import (
	"crypto/x509"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestTheCertificateOfAnotherNodeIsFound(t *testing.T) {
	nodes := []*adminv1.Node{{Name: "rabbit@a", Address: "a.lan:7672", Asked: true}, {Name: "rabbit@b", Address: "b.lan:7672"}}
	for names, want := range map[string]int{"a": 0, "a b": 0, "*.lan": 0, "balancer": 0, "b balancer": 1, "b.lan": 1} {
		shown := []Certificate{{Leaf: &x509.Certificate{DNSNames: strings.Fields(names)}}}
		d := &diagnosis{Node: &Node{Nodes: func() []*adminv1.Node { return nodes }, Certificates: func() []Certificate { return shown }}}
		d.certificateNames()
		if len(d.list) != want {
			t.Errorf("%s: got %v, want %d findings", names, d.list, want)
		}
	}
}

func TestADiskAlarmSaysWhoseFilesFillTheDisk(t *testing.T) {
	d := &diagnosis{Node: &Node{DataDir: t.TempDir(), Alarms: []*adminv1.Alarm{{Resource: "disk", Text: "lower store.min_free"}}}}
	mebibyte := &fstest.MapFile{Data: make([]byte, 1<<20)}
	files := fstest.MapFS{"messages/1": mebibyte, "dump.tar": mebibyte, "old/a": mebibyte, "old/b": mebibyte}
	if err := os.CopyFS(d.DataDir, files); err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS == "linux" { // the store's newest files end in a hole
		if err := os.Truncate(d.DataDir+"/messages/1", 64<<20); err != nil {
			t.Fatal(err)
		}
	}
	d.alarms()
	want := regexp.MustCompile("up to 1 MiB, and other files.*'old' with 2 MiB.*move those away")
	if f := d.list[0]; !want.MatchString(f.Evidence+f.Remedy) || strings.Contains(f.Remedy, "min_free") {
		t.Errorf("got %v", f)
	}
}
