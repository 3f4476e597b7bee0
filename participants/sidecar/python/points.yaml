# The sidecar's file for the loyalty service. See docs/sidecar.md.
version: "1"
table: members
id: id
account_field: member
columns:
  points: {min: 0}
  held: {min: 0}
  redeemed: {}
history:
  statement: {points: integer, reason: text}
conserved:
  points: {columns: [points, held], issued_by: [grant], destroyed_by: [redeem]}
branches:
  redeem: # The application makes this plan.
    payload: [points, reason]
  send:
    payload: [points]
    try: {points: -payload.points, held: payload.points}
    confirm: {held: -payload.points}
    append:
      statement: {points: -payload.points, reason: "'sent'"}
  award: &award
    payload: [points]
    confirm: {points: payload.points}
    append:
      statement: {points: payload.points, reason: "'award'"}
  grant: *award
