package rabbit

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/features"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
)

var deprecatedColumns = withUnknown(output.Columns[features.Deprecated]{
	{Name: "name", Get: func(f features.Deprecated) any { return f.Name }},
	{Name: "deprecation_phase", Get: func(f features.Deprecated) any { return f.Phase }},
	{Name: "state", Get: func(f features.Deprecated) any { return f.State }},
	{Name: "provided_by", Get: func(f features.Deprecated) any { return f.ProvidedBy }},
}, "desc doc_url")

func listDeprecated(a *ctl.App) *cobra.Command {
	return withoutNode(a, ctl.Verb{Use: "list_deprecated_features [COLUMN...]", Short: "those of RabbitMQ; brokerd keeps the permitted ones",
		Example: "brokerctl list_deprecated_features", Args: cobra.ArbitraryArgs,
		Flags: func(fs *pflag.FlagSet) { fs.Bool("used", false, "only those whose use prevents an upgrade: none") },
		Run: func(c *ctl.Call) error {
			list := features.AllDeprecated
			if c.Bool("used") {
				list = nil
			}
			return rabbitList(c, deprecatedColumns, []string{"name", "deprecation_phase", "state"}, ctl.OnePage(list),
				"Listing deprecated features ...")
		}})
}
