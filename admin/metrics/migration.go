package metrics

// migrationFamilies exist only on the node that runs a migration.
func migrationFamilies(s *Snapshot) []family {
	m := s.Migration
	if m == nil {
		return nil
	}
	problems := len(m.GetWarnings())
	if m.GetError() != "" {
		problems++
	}
	for _, q := range m.GetQueues() {
		if q.GetProblem() != "" {
			problems++
		}
	}
	list := []family{
		{"brokerd_migration_messages_moved_total", "", nil, counter, "Messages moved here from RabbitMQ.", float64(m.GetMoved())},
		{"brokerd_migration_messages_returned_total", "", nil, counter, "Messages moved to RabbitMQ.", float64(m.GetReturned())},
		{"brokerd_migration_problems", "", nil, gauge, "Stuck queues and refused definitions, plus 1 if RabbitMQ cannot be read.", float64(problems)},
	}
	if m.GetSurveyed() == nil {
		return list
	}
	return append(list,
		family{"brokerd_migration_messages_left", "", nil, gauge, "Messages at RabbitMQ, unacknowledged ones included.", float64(m.GetLeft())},
		family{"brokerd_migration_clients_left", "", nil, gauge, "Connections to RabbitMQ.", float64(m.GetClientCount())})
}
