# The sidecar's file for the credit service. See docs/sidecar.md.
table: credits
id: id
account_field: user
columns:
  free: {min: 0}
  held: {min: 0}
  spent: {}
conserved:
  credits: {columns: [free, held], destroyed_by: [spend]}
branches:
  spend: {payload: [amount]}
  send: {payload: [amount]}
  earn: {payload: [amount]}
