package main

import (
	"os"
	"testing"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/test/kit/testmanual"
)

func TestManualCommands(t *testing.T) {
	testmanual.CheckCommands(t, os.DirFS("../.."), "brokerd", func([]string) *cobra.Command { return rootCommand() })
}
