// Package testmanual reads the manual for the tests that check its links and command lines.
package testmanual

import (
	"errors"
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Pages returns the Markdown pages of a checkout, by path.
func Pages(t testing.TB, tree fs.FS) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/reference/*.md", "examples/*.md"} {
		names, _ := fs.Glob(tree, pattern) // the pattern is valid
		for _, name := range names {
			text, err := fs.ReadFile(tree, name)
			if err != nil {
				t.Fatal(err)
			}
			pages[name] = string(text)
		}
	}
	if len(pages) == 0 {
		t.Fatal("found no page")
	}
	return pages
}

var punctuation = regexp.MustCompile(`[^\w -]`)

// Anchor returns the fragment of a link to a heading.
func Anchor(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// Code matches a fenced block, an indented block or an inline span.
var Code = regexp.MustCompile("(?m)^```(?s:.*?)^```$|^(?:    .*\n)+|`[^`]+`")

const word = `(?:'[^']*'|"[^"]*"|[^\s'"|&;<>#)])+`

var (
	words  = regexp.MustCompile(word)
	quotes = strings.NewReplacer(`'`, "", `"`, "")
)

// Commands returns the arguments of each call of a program in a page's code.
func Commands(page, program string) (calls [][]string) {
	call := regexp.MustCompile(`(?m)(?:^|[|&;!]|\b(?:until|do) |-- |=\S+ |/bin/|run \./cmd/) *` + program + `((?: +` + word + `)+)`)
	for _, code := range Code.FindAllString(page, -1) {
		switch {
		case strings.HasPrefix(code, "```output"):
			continue
		case code[0] == '`' && code[1] != '`':
			code = strings.ReplaceAll(strings.Trim(code, "`"), "\n", " ")
		}
		for _, m := range call.FindAllStringSubmatch(strings.ReplaceAll(code, "\\\n", " "), -1) {
			var args []string
			for _, w := range words.FindAllString(m[1], -1) {
				args = append(args, quotes.Replace(w))
			}
			calls = append(calls, args)
		}
	}
	return calls
}

// Parse checks a command line without running it. The last flag may lack its value, as in prose.
func Parse(root *cobra.Command, args []string) error {
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	if err := cmd.ParseFlags(rest); err != nil && !errors.As(err, new(*pflag.ValueRequiredError)) {
		return err
	}
	if cmd.Flags().NArg() == 0 { // prose also names commands without their arguments
		return nil
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}

// CheckCommands parses every call of a program in the manual, each with a new root command.
func CheckCommands(t testing.TB, tree fs.FS, program string, root func(args []string) *cobra.Command) {
	t.Helper()
	checked := 0
	for name, page := range Pages(t, tree) {
		for _, args := range Commands(page, program) {
			checked++
			if err := Parse(root(args), args); err != nil {
				t.Errorf("%s: %s %s: %v", name, program, strings.Join(args, " "), err)
			}
		}
	}
	if t.Logf("checked %d command lines", checked); checked == 0 {
		t.Fail()
	}
}
