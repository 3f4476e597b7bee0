package core

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the keys of /lockstep/read that are questions instead of accounts. No account's id starts like one,
// and a gid has no spaces. The coordinator sends a question to the owner of its first hash tag.

const (
	// postedPrefix asks whether a branch is posted. The gid, the branch and its account follow. The reply is true or false.
	postedPrefix = "posted "
	// unloggedPrefix asks for the refunds that a buyer has received and no order has logged. The hash tags of the buyer's and the
	// merchant's slots follow, and then the buyer's account. The reply is an UnloggedRefunds.
	unloggedPrefix = "unlogged "
)

// UnloggedRefunds has no gids in the reply of an older release, which takes the question for an unused account.
type UnloggedRefunds struct {
	Gids []string `json:"gids,omitempty"`
}

// Posted asks whether a branch is posted. Its text is also that of older releases, which may answer it.
type Posted struct{ Gid, BranchID, Account string }

func (q Posted) String() string { return postedPrefix + q.Gid + " " + q.BranchID + " " + q.Account }

// ParsePosted reverses String. ok is false for any other key.
func ParsePosted(key string) (_ Posted, ok bool) {
	words := strings.SplitN(key, " ", 4)
	if !strings.HasPrefix(key, postedPrefix) || len(words) < 4 {
		return Posted{}, false
	}
	return Posted{Gid: words[1], BranchID: words[2], Account: words[3]}, true
}

// PostedQuestion names the payer's branch.
func (e Event) PostedQuestion() string {
	step := logStep
	if e.Pay != nil {
		step = debitStep
	}
	return Posted{e.Gid, branchID(step), e.Payer()}.String()
}

// postedQuestions names every branch of a transaction, in the order of its steps.
func (e Event) postedQuestions() (questions []string) {
	for i, step := range e.Steps() {
		questions = append(questions, Posted{e.Gid, branchID(i), step.Account}.String())
	}
	return questions
}

// LoggedQuestion names the branch that logs a refund. Its gid is in the slot of that account.
func LoggedQuestion(gid string) string { return Posted{gid, branchID(logStep), gid}.String() }

func unloggedQuestion(buyer, order string) string {
	return unloggedPrefix + tagOf(buyer) + " " + tagOf(order) + " " + buyer
}

// ParseUnlogged takes a question about unlogged refunds apart. Their gids start with merchantTag. ok is false for any other key.
func ParseUnlogged(key string) (merchantTag, buyer string, ok bool) {
	words := strings.SplitN(key, " ", 4)
	if !strings.HasPrefix(key, unloggedPrefix) || len(words) < 4 {
		return "", "", false
	}
	return words[2], words[3], true
}

// tagOf returns the hash tag of an account's slot, in braces.
func tagOf(id string) string { return "{" + slottag.Of(slot.Of(id)) + "}" }

// decodeReply takes a role that describes the replying region in an error.
func decodeReply(reply *client.AccountValue, role string, into any) error {
	switch {
	case reply.GetError() != "":
		return Unavailable(reply, role)
	case len(reply.GetValue()) == 0: // The region has not adopted the slot yet.
		return ErrBusy
	}
	if err := json.Unmarshal(reply.GetValue(), into); err != nil {
		return fmt.Errorf("decode the answer to %q: %w", reply.GetAccount(), err)
	}
	return nil
}

// liveRegions returns the regions that own a slot and have not been failed over. One that does not answer is still live.
// replies must be from every region.
func liveRegions(replies []*client.AccountValue) map[string]bool {
	live := map[string]bool{}
	for _, reply := range replies {
		live[reply.GetRegion()] = true
	}
	for _, reply := range replies {
		delete(live, reply.GetFailedRegion())
	}
	return live
}

func isYes(reply *client.AccountValue) bool { return string(reply.GetValue()) == "true" }
