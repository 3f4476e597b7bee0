// Package core decides every request on buyers' balances. It does no I/O, and reads no clock.
//
// Buyers, merchants, articles, orders, deposits and idempotency keys are accounts. A request becomes an operation, which one account
// logs. The operation's transaction has a gid that is derived from it, so a repeat in any region finds the first attempt.
//
// Read it in this order:
//   - operation.go and branches.go: what a transaction is made of, and what its branches do to an account.
//   - rules.go: what an account's log refuses. These rules run under a lock, so they are the ones that limit money.
//   - step.go: the states of a request. intents.go and refund.go turn each kind of request into an operation.
//   - judge.go, attempts.go and receipts.go: how an operation is recognized as a repeat, commits at most once, and is answered.
//
// The comment on [Refund] puts these together for a repeated refund. explore_test.go checks them in every order of events.
package core
