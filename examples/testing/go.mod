module example.com/orders

go 1.27.0

replace github.com/brokerd/brokerd => ../..
