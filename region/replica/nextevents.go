package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file serves this region's newest events to a region that does not get them from Kafka.

// NextEventsPath takes the parameter after, a list such as 3:17,7:0 of slots and the numbers of their last known events.
// It answers like /v1/region/events with later events of this region's chains, whether or not they are published.
const NextEventsPath = "/v1/region/events/next"

// One statement reads up to eventsPerSpan events from each of spansAtOnce chains.
const (
	spansAtOnce   = 64
	eventsPerSpan = 16
)

func formatPositions(heads map[int]record.Head) string {
	positions := make([]string, 0, len(heads))
	for n, head := range heads {
		positions = append(positions, fmt.Sprintf("%d:%d", n, head.Seq))
	}
	return strings.Join(positions, ",")
}

func parsePositions(list string) (map[int]uint64, error) {
	positions := map[int]uint64{}
	for position := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		slotText, seqText, _ := strings.Cut(position, ":")
		n, slotErr := strconv.Atoi(slotText)
		seq, seqErr := strconv.ParseUint(seqText, 10, 62)
		if isSlot := slotErr == nil && n >= 0 && n < slot.Count; !isSlot || seqErr != nil {
			return nil, fmt.Errorf("after: %.40q is not a slot from 0 to %d, a colon and an event's number", position, slot.Count-1)
		}
		positions[n] = seq
	}
	return positions, nil
}

func (s *Service) serveNextEvents(w http.ResponseWriter, req *http.Request) {
	positions, err := parsePositions(req.URL.Query().Get("after"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	answer, err := s.encodeSpans(req.Context(), s.spansAfter(positions))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	if _, err := w.Write(answer); err != nil {
		s.log.Debug("a region left before it had received its events", "err", err)
	}
}

// spansAfter returns the chains that may have later events. Their order is random, so that a full answer starves none of them.
func (s *Service) spansAfter(positions map[int]uint64) (spans []journal.Span) {
	ends := s.pub.Ends()
	for n, after := range positions {
		end, isKnown := ends[n]
		if mayHaveMore := !isKnown || end > after; mayHaveMore && s.cfg.Journal.CheckSlot(n) == nil {
			spans = append(spans, journal.Span{Origin: s.cfg.Index, Slot: n, After: after, Last: after + eventsPerSpan})
		}
	}
	return spans
}

// encodeSpans reads the chains in turns, until they have ended or the answer is full.
func (s *Service) encodeSpans(ctx context.Context, spans []journal.Span) (answer []byte, _ error) {
	counts, total := map[int]int{}, 0
	for len(spans) > 0 && total < takeEvents {
		page := spans[:min(len(spans), spansAtOnce)]
		spans = spans[len(page):]
		chains, err := s.cfg.Journal.EventsIn(ctx, page)
		if err != nil {
			return nil, err
		}
		for i, chain := range chains {
			span := page[i]
			if chain.Err != nil { // The publisher or the receiver's gap filling reports it.
				s.log.Debug("a slot's next event cannot be served", "slot", span.Slot, "err", chain.Err)
			}
			for k := range chain.Events {
				if answer, err = appendEvent(answer, &chain.Events[k]); err != nil || len(answer) >= fillBytes {
					return answer, err
				}
			}
			total += len(chain.Events)
			counts[span.Slot] += len(chain.Events)
			if len(chain.Events) == eventsPerSpan && counts[span.Slot] < fillEvents {
				span.After, span.Last = span.Last, span.Last+eventsPerSpan
				spans = append(spans, span)
			}
		}
	}
	return answer, nil
}

// appendEvent adds an event to an answer that decodeEvents reads.
func appendEvent(answer []byte, e *record.Event) ([]byte, error) {
	encoded, err := record.EncodeEvent(e)
	if err != nil {
		return nil, fmt.Errorf("encode event %d of slot %d: %w", e.Head.Seq, e.Slot, err)
	}
	return append(binary.AppendUvarint(answer, uint64(len(encoded))), encoded...), nil
}
