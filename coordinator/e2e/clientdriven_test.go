package e2e

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestADatabasesRecoveryStopsForXATransactionsAndWorkflows(t *testing.T) {
	t.Parallel()
	var healthy atomic.Bool
	eastURL, _ := plainParticipant(t, &healthy)
	westURL, _ := plainParticipant(t, &healthy)
	d := newDeployment(t)
	runCLI(t, 0, "", "participant", "set", "seats", "--context", d.file, "--placement", "pinned", "--endpoint", "east="+eastURL+",west="+westURL)
	xa, flow := "{"+d.accounts.staying[1]+"}xa", "{"+d.accounts.staying[1]+"}flow"
	for _, call := range [][2]string{
		{"prepare", `{"gid":"` + xa + `","trans_type":"xa","timeout_to_fail":3600}`},
		{"registerBranch", `{"gid":"` + xa + `","trans_type":"xa","branch_id":"01","url":"lockstep://seats/xa"}`},
		{"prepareWorkflow", `{"gid":"` + flow + `","trans_type":"workflow","custom_data":"{\"name\":\"n\",\"data\":\"\"}","query_prepared":"` + eastURL + `/resume"}`},
		{"submit", `{"gid":"` + flow + `","trans_type":"workflow","req_extra":{"status":"succeed"}}`},
	} {
		response, err := http.Post("http://"+d.coord["east"].addr.HTTP+"/api/dtmsvr/"+call[0], "application/json", strings.NewReader(call[1]))
		noError(t, err)
		body, err := io.ReadAll(response.Body)
		if noError(t, response.Body.Close()); err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s %s %v", call[0], response.Status, body, err)
		}
	}
	named := "workflow " + flow + ", xa " + xa
	d.recoverParticipant(1, named, "east", "seats", "--force")
	d.recoverParticipant(0, named, "east", "seats", "--accept-loss")
	d.recoverParticipant(0, "the database is recovered", "east", "wallet", "--force")
}
