package main

import (
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

// unopenedAccount is part of the answer of a participant with replicated accounts, in every release.
const unopenedAccount = "not open in this region"

const unopenedAccountNote = `
note: "` + unopenedAccount + `" is the participant's answer. The database that took the call has no account with that ID.
  If the account was never opened, check the ID, or open the account at the participant.
  If it was opened in another region, it may not have been replicated yet. Check the lag with lockstep region status.
  If replication is current, or the account used to work here, look for a lost row with lockstep drift run.
  Opening the account does not restart an aborted transaction.`

// namesUnopenedAccount reports whether a participant has answered a call with unopenedAccount.
func namesUnopenedAccount(t *admin.Transaction) bool {
	answers := []string{t.Reason}
	for _, b := range t.Branches {
		answers = append(answers, b.LastError)
	}
	for _, m := range t.Timeline {
		answers = append(answers, m.Text)
	}
	return slices.ContainsFunc(answers, func(answer string) bool { return strings.Contains(answer, unopenedAccount) })
}
