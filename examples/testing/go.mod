module example.com/orders

go 1.26.0

replace github.com/brokerd/brokerd => ../..
