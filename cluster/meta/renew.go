package meta

import metav1 "github.com/brokerd/brokerd/proto/meta/v1"

// RenewExchange sets Exchange.Renewed of an auto-delete exchange. Errors: ErrNoExchange.
type RenewExchange struct{ VHost, Name string }

func (c RenewExchange) apply(t *txn) (Result, error) {
	if err := needExchange(t, c.VHost, c.Name); err != nil {
		return Result{}, err
	}
	t.setRenewed(c.VHost, c.Name, true)
	x, _ := find(t.exchanges, c.VHost, c.Name)
	return Result{Exchange: x}, nil
}

func (c RenewExchange) encode() *metav1.Command {
	x := &metav1.Exchange{Vhost: []byte(c.VHost), Name: []byte(c.Name)}
	return &metav1.Command{Kind: &metav1.Command_RenewExchange{RenewExchange: x}}
}

// setRenewed changes Exchange.Renewed, if there is such an auto-delete exchange.
func (t *txn) setRenewed(vhost, name string, renewed bool) {
	old, ok := find(t.exchanges, vhost, name)
	if !ok || !old.AutoDelete || old.Renewed == renewed {
		return
	}
	next := *old
	next.Renewed = renewed
	t.replaceExchange(old, &next)
}
