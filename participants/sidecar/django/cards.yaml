# The sidecar's file for Django's table of gift cards. See docs/clients.md.
version: "1"
table: cards_card
id: id
ids: sidecar
account_field: card
columns:
  balance: {type: decimal, scale: 2, min: 0}
  program_id: {type: number, editable: true}
  owner: {type: text, editable: true}
  active: {type: boolean, editable: true}
conserved:
  money: {columns: [balance], issued_by: [load], destroyed_by: [spend]}
branches:
  send: &debit
    payload: [amount]
    require: {active: "true"}
    try: {balance: -decimal(payload.amount)}
  receive: &credit
    payload: [amount]
    confirm: {balance: decimal(payload.amount)}
  spend: *debit
  load: *credit
