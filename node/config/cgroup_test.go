package config

import (
	"testing"
	"testing/fstest"
)

func TestThrottlingLimit(t *testing.T) {
	for _, c := range []struct {
		name, own, mounted string
		high               map[string]string // by directory below the mount
		want               uint64
	}{
		{"none", "0::/a/b", "/", map[string]string{"a/": "max", "a/b/": "max"}, 0},
		{"own", "0::/a/b", "/", map[string]string{"a/": "max", "a/b/": "4096"}, 4096},
		{"ancestor", "0::/a/b", "/", map[string]string{"a/": "4096", "a/b/": "8192"}, 4096},
		{"sibling", "0::/a/b", "/", map[string]string{"a/c/": "4096"}, 0},
		{"namespace", "0::/", "/", map[string]string{"": "4096"}, 4096},
		{"mounted subtree", "1:cpu:/x\n0::/a/b", "/a", map[string]string{"b/": "4096"}, 4096},
		{"other subtree", "0::/ab", "/a", map[string]string{"": "4096"}, 0},
		{"outside the namespace", "0::/../a", "/", map[string]string{"": "4096"}, 0},
		{"version 1", "10:memory:/a", "/", map[string]string{"": "4096"}, 0},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":    {Data: []byte(c.own + "\n")},
			"proc/self/mountinfo": {Data: []byte("1 0 8:1 / / rw - ext4 /dev/sda rw\n2 1 0:9 " + c.mounted + " /sys/fs/cgroup rw shared:4 - cgroup2 none rw\n")},
		}
		for dir, text := range c.high {
			root["sys/fs/cgroup/"+dir+"memory.high"] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got, err := throttlingLimit(root); got != c.want || err != nil {
			t.Errorf("%s: got %d, %v; want %d", c.name, got, err, c.want)
		}
	}
}
