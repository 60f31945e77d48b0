package logsink

import (
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

var must = testmust.Succeed

func TestRotation(t *testing.T) {
	for _, suffix := range []string{"", ".gz"} {
		f := File{Path: filepath.Join(t.TempDir(), "new", "log"), Size: 2, At: "$M1", Keep: 2, Compress: suffix != ""}
		for i := range 8 {
			_, err := fmt.Fprint(f, i)
			must(t, err)
			written := time.Now().AddDate(1, 0, 0) // whenever the test runs, no month ends
			if i == 6 {
				written = time.Now().AddDate(0, -2, 0)
			}
			must(t, os.Chtimes(f.Path, written, written))
		}
		for name, want := range map[string]string{"": "7", ".0" + suffix: "6", ".1" + suffix: "45"} {
			file, err := os.Open(f.Path + name)
			must(t, err)
			r := io.Reader(file)
			if name != "" && f.Compress {
				r, err = gzip.NewReader(file)
				must(t, err)
			}
			if got, err := io.ReadAll(r); string(got) != want {
				t.Errorf("log%s has %q, %v; want %q", name, got, err, want)
			}
			must(t, file.Close())
		}
		if all, _ := os.ReadDir(filepath.Dir(f.Path)); len(all) != 3 {
			t.Errorf("kept %v", all)
		}
	}
}

func TestSchedule(t *testing.T) {
	written := time.Date(2024, 2, 14, 12, 0, 1, 0, time.UTC) // a Wednesday
	for at, when := range map[string]string{"$H30": "02-14 12:30", "$D0": "02-15 00:00", "$D12": "02-15 12:00", "$W0D23": "02-18 23:00", "$MLD6": "02-29 06:00", "$M31": "03-31 00:00"} {
		next, err := time.Parse(time.DateTime, "2024-"+when+":00")
		if must(t, err); !due(at, written, next) || due(at, written, next.Add(-time.Second)) {
			t.Errorf("%s is not first due at %s", at, when)
		}
	}
}

func TestSyslog(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	s := Syslog{SyslogOptions: SyslogOptions{l.Addr().String(), "tcp", "rfc5424", "local0", "mq"}}
	_, err = s.Write([]byte("level=WARN msg=hi\n"))
	must(t, err)
	must(t, s.conn.Close())
	c, err := l.Accept()
	must(t, err)
	defer c.Close()
	got, err := io.ReadAll(c)
	m := regexp.MustCompile(`^(\d+) (<132>1 \S+ \S+ mq \d+ - - level=WARN msg=hi)$`).FindStringSubmatch(string(got))
	if m == nil || m[1] != fmt.Sprint(len(m[2])) {
		t.Errorf("got %q, %v", got, err)
	}
}
