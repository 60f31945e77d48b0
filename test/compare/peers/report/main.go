// Command report makes tables of the figures that test/compare/peers.sh has measured. All that it
// says about them, such as where brokerd loses, follows from the figures.
//
//	report FILE      prints the tables
//	report -w FILE   also writes them into the pages; it must run in the root of the repository
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
)

// blocks are the parts of the pages that the command writes.
var blocks = []struct {
	page, marker string
	text         func(*figures) string
}{
	{"docs/performance.md", "peers", comparison},
	{"README.md", "headline", headline},
}

func main() {
	log.SetFlags(0)
	write := flag.Bool("w", false, "write the tables into the pages")
	flag.Parse()
	if flag.NArg() != 1 {
		log.Fatal("usage: report [-w] FILE")
	}
	if err := run(flag.Arg(0), *write); err != nil {
		log.Fatal(err)
	}
}

func run(path string, write bool) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	f, err := parse(string(text))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	fmt.Print(comparison(f))
	if !write {
		return nil
	}
	for _, b := range blocks {
		page, err := os.ReadFile(b.page)
		if err != nil {
			return err
		}
		filled, err := fill(string(page), b.marker, b.text(f))
		if err != nil {
			return fmt.Errorf("%s: %w", b.page, err)
		}
		if err := os.WriteFile(b.page, []byte(filled), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// fill replaces the lines between a marker and the next end.
func fill(page, marker, text string) (string, error) {
	const end = "<!-- end -->\n"
	begin := "<!-- " + marker + " -->\n"
	before, rest, _ := strings.Cut(page, begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return "", fmt.Errorf("there is no block from %q to %q", begin, end)
	}
	return before + begin + text + end + after, nil
}
