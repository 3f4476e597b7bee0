package replica

// sent returns how far each of this region's chains has left it, and the number of later events in the slots that this process publishes.
// An event has left once Kafka has it. If Kafka is optional, another region's journal is enough.
func (s *Service) sent() (positions map[int]uint64, unsent int) {
	// These are read before the positions, so that an event that is published meanwhile is in one result or the other.
	unpublished, awaitingStart := s.pub.Unpublished(), s.pub.AwaitingStart()
	positions = map[int]uint64{}
	for _, h := range s.pub.Heads() {
		positions[h.Slot] = h.Head.Seq
	}
	if !s.cfg.KafkaIsOptional {
		return positions, unpublished
	}
	unsent = awaitingStart
	ends, peers := s.pub.Ends(), s.peers()
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, end := range ends {
		for index := range peers {
			positions[n] = max(positions[n], min(s.acks[index][n], end))
		}
		unsent += int(end - min(end, positions[n]))
	}
	return positions, unsent
}
