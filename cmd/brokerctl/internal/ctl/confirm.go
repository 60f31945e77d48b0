package ctl

import (
	"bufio"
	"fmt"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/tasks"
)

// confirm asks before a destructive action, unless --yes is given. Without a terminal it fails.
func (c *Call) confirm(format string, args ...any) error {
	if c.Yes {
		return nil
	}
	question := output.Clean(fmt.Sprintf(format, args...))
	if !Terminal(c.Cmd.InOrStdin()) {
		return Usagef("%s: give --yes to confirm (there is no terminal to ask on)", strings.ToLower(question[:1])+question[1:])
	}
	fmt.Fprintf(c.Cmd.ErrOrStderr(), "%s? [y/N] ", question)
	answer := make(chan string, 1)
	go func() { // after an interrupt, it ends with the program
		line, _ := bufio.NewReader(c.Cmd.InOrStdin()).ReadString('\n') // no answer is a refusal
		answer <- line
	}()
	var line string
	select {
	case line = <-answer:
	case <-c.Ctx.Done():
		return c.Ctx.Err()
	}
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return client.Problemf(ExitFailure, "not confirmed, nothing was done")
}

// progressPause is the interval between progress updates.
const progressPause = 200 * time.Millisecond

// logPause is the interval if each update prints a line.
const logPause = 2 * time.Second

// progress shows how far long work is, on a terminal.
type progress struct {
	c    *Call
	what string
	on   bool
	// logged makes during print a line every logPause if there is no terminal.
	logged bool
}

func (c *Call) progress(what string) *progress {
	return &progress{c: c, what: what, on: Terminal(c.Cmd.ErrOrStderr())}
}

func (p *progress) at(done, total uint64) {
	if !p.on {
		if p.logged {
			p.c.Warn("%s: %d of %d", p.what, done, total)
		}
		return
	}
	const width = 30
	full := 0
	if total > 0 {
		full = int(min(done, total) * width / total)
	}
	fmt.Fprintf(p.c.Cmd.ErrOrStderr(), "\r%s [%s%s] %d/%d\x1b[K", p.what, strings.Repeat("#", full), strings.Repeat(".", width-full), done, total)
}

func (p *progress) clear() {
	if p.on {
		fmt.Fprint(p.c.Cmd.ErrOrStderr(), "\r\x1b[K")
	}
}

// during calls draw periodically until stop, which clears the line.
func (p *progress) during(draw func(turn int)) (stop func()) {
	pause := progressPause
	if !p.on {
		if !p.logged {
			return func() {}
		}
		pause = logPause
	}
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		defer p.clear()
		for i := range tasks.Ticks(done, pause) {
			if p.on || i > 0 {
				draw(i)
			}
		}
	}()
	return func() {
		close(done)
		<-ended
	}
}

// working shows a spinner until stop is called.
func (c *Call) working(what string) (stop func()) {
	return c.progress(what).during(func(turn int) {
		fmt.Fprintf(c.Cmd.ErrOrStderr(), "\r%s %c\x1b[K", output.Clean(what), `|/-\`[turn%4])
	})
}
