package dtmsdk

import (
	"context"

	"github.com/dtm-labs/dtm/client/dtmcli"

	"github.com/lockstep-tx/lockstep/coordinator/bench/load"
)

// sagaDriver submits sequential sagas over HTTP, and waits for their results.
type sagaDriver struct{ dtm, action, compensate string }

// NewSaga returns a driver whose actions count as the participants' tries.
func NewSaga(c load.Config) (load.Driver, error) {
	quiet()
	poolConnections()
	base := "http://" + c.ParticipantsHTTP
	return &sagaDriver{dtm: c.Coordinator, action: base + "/try", compensate: base + "/cancel"}, nil
}

func (d *sagaDriver) Run(context.Context) (err error) {
	defer recovered(&err)
	saga := dtmcli.NewSaga(d.dtm, dtmcli.MustGenGid(d.dtm))
	saga.WaitResult = true
	for range load.SagaSteps {
		saga.Add(d.action, d.compensate, &body{Account: "alice", Amount: 30})
	}
	return saga.Submit()
}
