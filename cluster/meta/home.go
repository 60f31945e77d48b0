package meta

// Homeless reports whether q has one copy, and that on a node which is no member. Such a queue was
// declared just after the node's removal, before FeatureHomes. It has never held a message.
func (s *State) Homeless(q *Queue) bool {
	return q.Group == 0 && q.Leader != "" && s.Node(q.Leader) == nil
}

// needHomes refuses nodes that are no members as homes of a new queue or store. It skips empty names.
// Entries before FeatureHomes must apply as they did in the release that wrote them.
func needHomes(t *txn, nodes ...string) error {
	if t.version < FeatureHomes {
		return nil
	}
	for _, node := range nodes {
		if node == "" {
			continue
		}
		if _, err := needNode(t, node); err != nil {
			return err
		}
	}
	return nil
}
