package testrabbit

import (
	"encoding/json"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// consoleLoop runs in rabbitmqctl. It takes each command line through that program's own parser,
// commands and formatters, and ends with its connection.
const consoleLoop = `
alias RabbitMQ.CLI.Core.{Config, Output}
{:ok, socket} = :gen_tcp.connect({127, 0, 0, 1}, PORT, [:binary, packet: :line, buffer: 1_000_000, active: false])
print = fn result, command, options ->
  text = Output.format_output(result, Config.get_formatter(command, options), options)
  Output.print_output(text, Config.get_printer(command, options), options)
end
run = fn line ->
  {:ok, out} = StringIO.open("")
  Process.group_leader(self(), out)
  result = RabbitMQCtl.exec_command(:json.decode(line), print)
  {:ok, {_, text}} = StringIO.close(out)
  case result do
    {_, 0, _} -> %{out: text}
    r when elem(r, 0) == :error -> %{out: inspect(r), failed: true}
    _ -> %{out: text}
  end
end
for _ <- Stream.cycle([1]) do
  {:ok, line} = :gen_tcp.recv(socket, 0)
  answer = Task.await(Task.async(fn -> run.(line) end), :infinity)
  :ok = :gen_tcp.send(socket, :json.encode(answer))
end`

// Console is one rabbitmqctl of [V4] that runs many command lines, because each start of that program
// takes a second of CPU time. It is safe for concurrent use.
type Console struct {
	mu      sync.Mutex
	conn    net.Conn
	answers *json.Decoder
}

// Console starts a Console that ends with the test.
func (s *Server) Console(t testing.TB) *Console {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testmust.Succeed(t, err)
	defer l.Close()
	testmust.Succeed(t, l.SetDeadline(time.Now().Add(startLimit)))
	p := &testproc.Process{Program: s.ctl(), LogFile: s.path("console.log"),
		Env:  append([]string{"RABBITMQ_CTL_ERL_ARGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none"}, s.node.Env...),
		Args: []string{"exec", strings.Replace(consoleLoop, "PORT", port(l.Addr().String()), 1)}}
	testmust.Succeed(t, p.Start())
	t.Cleanup(p.Kill)
	conn, err := l.Accept()
	if err != nil {
		t.Fatalf("rabbitmqctl has not connected: %v\n%s", err, p.Log(0))
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &Console{conn: conn, answers: json.NewDecoder(conn)}
}

// Run returns what a command line prints, or its complaint if it has failed.
func (c *Console) Run(args ...string) (out string, failed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.conn.SetDeadline(time.Now().Add(startLimit)); err != nil {
		return "", false, err
	}
	if err := json.NewEncoder(c.conn).Encode(args); err != nil {
		return "", false, err
	}
	var answer struct {
		Out    string
		Failed bool
	}
	err = c.answers.Decode(&answer)
	return answer.Out, answer.Failed, err
}
