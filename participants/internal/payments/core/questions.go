package core

import (
	"encoding/json"
	"fmt"
	"strconv"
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

// PostedQuestion names the payer's branch.
func (e Event) PostedQuestion() string {
	if e.Pay != nil {
		return postedPrefix + e.Gid + " 2 " + e.Payer()
	}
	return postedPrefix + e.Gid + " 1 " + e.Payer()
}

// postedQuestions names every branch of a transaction, in the order of its steps.
func (e Event) postedQuestions() (questions []string) {
	for i, account := range e.Accounts() {
		questions = append(questions, postedPrefix+e.Gid+" "+strconv.Itoa(i+1)+" "+account)
	}
	return questions
}

// LoggedQuestion names a refund's first branch. Its gid is in the slot of the account that logs it.
func LoggedQuestion(gid string) string { return postedPrefix + gid + " 1 " + gid }

// ParsePosted takes a question about a branch apart. ok is false for any other key.
func ParsePosted(key string) (gid, branchID, account string, ok bool) {
	words := strings.SplitN(key, " ", 4)
	if !strings.HasPrefix(key, postedPrefix) || len(words) < 4 {
		return "", "", "", false
	}
	return words[1], words[2], words[3], true
}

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
