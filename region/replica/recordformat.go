package replica

import (
	"net/http"
	"strconv"
)

// recordFormatHeader has Config.RecordFormat in the answer to a request for heads. Older releases omit it.
const recordFormatHeader = "Lockstep-Record-Format"

// CommonRecordFormat returns the newest record format that this region and every peer last reported to read, or 0 if that is unknown.
func (s *Service) CommonRecordFormat() int {
	common := s.cfg.RecordFormat()
	for _, o := range s.peers() {
		common = min(common, int(o.recordFormat.Load()))
	}
	return common
}

func (o *origin) noteRecordFormat(header http.Header) {
	version, err := strconv.ParseInt(header.Get(recordFormatHeader), 10, 64)
	if err != nil {
		version = 0
	}
	o.recordFormat.Store(version)
}
