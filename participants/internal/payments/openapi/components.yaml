# The components that both documents can refer to.
parameters:
  Limit: {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
  After: {name: after, in: query, description: The value of next in the previous page. Keep the filters., schema: {type: string}}
  From: {name: from, in: query, description: "A business day such as 2026-11-20, or an RFC 3339 time. It is included.", schema: {type: string}}
  To: {name: to, in: query, description: "A business day, which is included, or an RFC 3339 time, which is not.", schema: {type: string}}
  Buyer: {name: buyer, in: query, description: "A balance payment's buyer, or a channel payment's payer.", schema: {type: string}}
  MethodFilter: {name: method, in: query, schema: {$ref: "#/components/schemas/Method"}}
  StateFilter: {name: state, in: query, schema: {$ref: "#/components/schemas/PaymentState"}}
  OrderNo: {name: order_no, in: query, description: "Returns this order's payment instead of a page, and allows no other filter.", schema: {type: string}}
  PaymentID: {name: id, in: path, required: true, schema: {type: string}}
  Cycle: {name: cycle, in: path, required: true, description: The settlement's last business day., schema: {type: string, example: "2026-11-20"}}
  StatementFormat: {name: format, in: query, schema: {type: string, enum: [json, csv, html], default: json}}
  EntriesFormat: {name: format, in: query, schema: {type: string, enum: [json, csv], default: json}}
  Bom: {name: bom, in: query, description: "With false, a CSV file that is not ASCII has no byte order mark.", schema: {type: boolean}}

requestBodies:
  NewRefund:
    required: true
    content: {application/json: {schema: {$ref: "#/components/schemas/RefundRequest"}}}

responses:
  Failure:
    description: After 400, 401, 404, 409 or 422, correct the request. After 503 the outcome is unknown, so repeat the same request. Do that after 429 too.
    headers: {Retry-After: {description: The seconds to wait after 429., schema: {type: integer}}}
    content: {application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}}
  RefundResult:
    description: 200 if it is refunded, and 202 while it is processing.
    content: {application/json: {schema: {$ref: "#/components/schemas/Refund"}}}
  RefundFailed:
    description: The refund has failed, or the request was refused.
    content:
      application/json: {schema: {$ref: "#/components/schemas/Refund"}}
      application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}
  SettlementsResult:
    description: A page of settlements, newest first.
    content: {application/json: {schema: {$ref: "#/components/schemas/SettlementPage"}}}
  StatementResult:
    description: The statement. Its CSV has only the totals.
    content:
      application/json: {schema: {$ref: "#/components/schemas/Statement"}}
      text/csv: {schema: {type: string}}
      text/html: {schema: {type: string}}
  EntriesResult:
    description: Every entry. In the CSV, the column net adds up to the payout of each settlement currency.
    content:
      application/json: {schema: {$ref: "#/components/schemas/EntryList"}}
      text/csv: {schema: {type: string}}

schemas:
  Amount: {type: integer, format: int64, description: "Minor units: 100 is USD 1.00, JPY 100 or KWD 0.100."}
  Currency: {type: string, description: An ISO 4217 code., example: CNY}
  Time: {type: string, format: date-time}
  Method: {type: string, enum: [balance, card, wechat, alipay]}
  PaymentState:
    type: string
    description: paid, denied, failed and closed are final, unless day end corrects them. Only a balance payment is refused, and merchants do not see it.
    enum: [challenged, processing, awaiting_payer, authorized, paid, denied, failed, closed, refused]

  Problem:
    type: object
    description: RFC 9457.
    required: [type, title, status]
    properties:
      type: {type: string, example: /problems/invalid}
      title: {type: string}
      status: {type: integer}
      detail: {type: string}
      field: {type: string, description: The field or parameter that is wrong.}
      payment: {type: string}

  PayParams:
    type: object
    description: Pass them to wx.requestPayment while the state is awaiting_payer.
    required: [appId, timeStamp, nonceStr, package, signType, paySign]
    properties:
      appId: {type: string}
      timeStamp: {type: string}
      nonceStr: {type: string}
      package: {type: string}
      signType: {type: string}
      paySign: {type: string}

  Leg:
    type: object
    description: One side of a posting. A positive amount is a credit.
    required: [account, currency, amount]
    properties:
      account: {type: string}
      currency: {$ref: "#/components/schemas/Currency"}
      amount: {$ref: "#/components/schemas/Amount"}

  Event:
    type: object
    description: Events can arrive twice and in any order. Deduplicate them by id.
    required: [id, type, merchant]
    properties:
      id: {type: string}
      type:
        type: string
        enum: [payment.paid, payment.denied, payment.failed, payment.closed, refund.refunded, refund.failed,
          payment.booked, payment.reversed, refund.booked, refund.reversed, settlement.completed, adjustment.chargeback, adjustment.correction]
      merchant: {type: string}
      payment: {type: string}
      order_no: {type: string}
      refund_no: {type: string}
      amount: {$ref: "#/components/schemas/Amount"}
      currency: {$ref: "#/components/schemas/Currency"}
      reason: {type: string}
      cycle: {type: string}
      method: {$ref: "#/components/schemas/Method"}
      at_ms: {type: integer, format: int64}
      buyer: {type: string}
      top_up: {type: string}
      items:
        type: array
        items: {type: object, required: [sku, "n"], properties: {sku: {type: string}, "n": {type: integer, format: int64}}}
      items_omitted: {type: boolean}
      gross: {$ref: "#/components/schemas/Amount"}
      fee: {$ref: "#/components/schemas/Amount"}
      settlement_currency: {$ref: "#/components/schemas/Currency"}
      fee_version: {type: integer, format: int64}
      order: {type: string}
      number: {type: string, description: An adjustment's number.}

  Notification:
    type: object
    required: [event, state, tries]
    properties:
      event: {$ref: "#/components/schemas/Event"}
      state: {type: string, enum: [pending, delivered, abandoned, no_url]}
      tries: {type: integer}
      next: {$ref: "#/components/schemas/Time"}

  RefundRequest:
    type: object
    required: [refund_no, amount]
    properties:
      refund_no: {type: string, minLength: 1, maxLength: 64, description: It identifies the refund within its payment.}
      amount: {type: integer, format: int64, minimum: 1, description: In the payment's currency.}
      reason: {type: string, maxLength: 200, description: Only an operator may send it. It goes into the audit trail.}

  Refund:
    type: object
    required: [id, refund_no, amount, currency, state, created]
    properties:
      id: {type: string}
      refund_no: {type: string}
      amount: {$ref: "#/components/schemas/Amount"}
      currency: {$ref: "#/components/schemas/Currency"}
      state: {type: string, enum: [processing, refunded, failed]}
      code: {type: string, description: Why it has failed.}
      created: {$ref: "#/components/schemas/Time"}
      refunded_at: {$ref: "#/components/schemas/Time"}
      legs: {type: array, items: {$ref: "#/components/schemas/Leg"}}
      review: {type: string, description: Why an operator must resolve it.}
      refusal: {type: string}

  Verdict:
    type: object
    required: [action, settings_version]
    properties:
      action: {type: string, enum: [allow, deny, challenge]}
      rule: {type: string}
      error: {type: string}
      settings_version: {type: integer, format: int64}
      score: {type: number, format: double}
      challenge: {type: string, enum: [open, passed, failed]}

  Terms:
    type: object
    description: What the merchant receives. gross and fee are in currency.
    required: [currency, rate, gross, fee]
    properties:
      currency: {$ref: "#/components/schemas/Currency"}
      rate: {type: string}
      gross: {$ref: "#/components/schemas/Amount"}
      fee: {$ref: "#/components/schemas/Amount"}

  Attempt:
    type: object
    required: [channel, order_id, state]
    properties:
      channel: {type: string}
      order_id: {type: string}
      state: {type: string, enum: [starting, awaiting_payer, authorized, capturing, closing, paid, failed, closed]}
      reference: {type: string}
      code: {type: string}
      review: {type: string}

  ListedPayment:
    type: object
    required: [id, merchant, order_no, method, state, amount, currency, refunded, created]
    properties:
      id: {type: string}
      merchant: {type: string}
      order_no: {type: string}
      method: {$ref: "#/components/schemas/Method"}
      state: {$ref: "#/components/schemas/PaymentState"}
      reason: {type: string}
      channel: {type: string, description: The channel of the latest attempt. It is absent for a balance payment and before the first attempt.}
      buyer: {type: string}
      top_up: {type: string}
      amount: {$ref: "#/components/schemas/Amount"}
      currency: {$ref: "#/components/schemas/Currency"}
      refunded: {$ref: "#/components/schemas/Amount"}
      corrected: {$ref: "#/components/schemas/Amount"}
      created: {$ref: "#/components/schemas/Time"}
      paid_at: {$ref: "#/components/schemas/Time"}
      adjusted: {$ref: "#/components/schemas/Amount"}

  PaymentPage:
    type: object
    required: [payments]
    properties:
      payments: {type: array, items: {$ref: "#/components/schemas/ListedPayment"}}
      next: {type: string, description: Pass it as after. The last page has none.}

  Payout:
    type: object
    description: amount is carried_in plus net less carried_out. A negative total pays nothing and is carried, and so is what open cases have withheld.
    required: [currency, carried_in, net, amount, carried_out]
    properties:
      currency: {$ref: "#/components/schemas/Currency"}
      carried_in: {$ref: "#/components/schemas/Amount"}
      net: {$ref: "#/components/schemas/Amount"}
      amount: {$ref: "#/components/schemas/Amount"}
      carried_out: {$ref: "#/components/schemas/Amount"}
      held: {type: boolean, description: A payout hold has carried the total.}
      withheld: {$ref: "#/components/schemas/Amount"}

  Line:
    type: object
    description: amount and refund_amount are in currency, and the other amounts in settlement_currency.
    required: [channel, currency, payments, refunds, amount, refund_amount, settlement_currency, gross, fees, refunded, net]
    properties:
      channel: {type: string}
      currency: {$ref: "#/components/schemas/Currency"}
      payments: {type: integer, format: int64}
      refunds: {type: integer, format: int64}
      amount: {$ref: "#/components/schemas/Amount"}
      refund_amount: {$ref: "#/components/schemas/Amount"}
      settlement_currency: {$ref: "#/components/schemas/Currency"}
      gross: {$ref: "#/components/schemas/Amount"}
      fees: {$ref: "#/components/schemas/Amount"}
      refunded: {$ref: "#/components/schemas/Amount"}
      net: {$ref: "#/components/schemas/Amount"}

  Entry:
    type: object
    description: amount is in currency, and the other amounts in settlement_currency. net is gross less fee. A refund's amounts are negative.
    required: [type, channel, amount, currency, gross, fee, net, settlement_currency]
    properties:
      id: {type: string, description: The id of its event.}
      type: {type: string, enum: [payment.paid, refund.refunded, payment.booked, payment.reversed, refund.booked, refund.reversed, adjustment.chargeback, adjustment.correction, difference]}
      at: {$ref: "#/components/schemas/Time"}
      method: {$ref: "#/components/schemas/Method"}
      channel: {type: string}
      payment: {type: string}
      order_no: {type: string}
      refund_no: {type: string}
      amount: {$ref: "#/components/schemas/Amount"}
      currency: {$ref: "#/components/schemas/Currency"}
      gross: {$ref: "#/components/schemas/Amount"}
      fee: {$ref: "#/components/schemas/Amount"}
      net: {$ref: "#/components/schemas/Amount"}
      settlement_currency: {$ref: "#/components/schemas/Currency"}
      rate: {type: string}
      channel_no: {type: string, description: Our number for the order or refund at its channel.}
      channel_reference: {type: string, description: The channel's own number for the order.}
      fee_version: {type: integer, format: int64, description: The version of the merchant's settings that gave the fee.}
      adjustment_no: {type: string}
      reason: {type: string}

  EntryList:
    type: object
    required: [settlement, payouts, entries]
    properties:
      settlement: {type: string}
      payouts: {type: array, items: {$ref: "#/components/schemas/Payout"}}
      entries: {type: array, items: {$ref: "#/components/schemas/Entry"}}

  Statement:
    type: object
    required: [id, merchant, merchant_name, cycle, created, lines, payouts, legs, notifications]
    properties:
      id: {type: string, description: Use it as the idempotency key of the bank transfer.}
      merchant: {type: string, description: The id with which the merchant signs.}
      merchant_name: {type: string, description: The merchant's own id. It differs only if merchant is an alias.}
      cycle: {type: string}
      previous_cycle: {type: string}
      created: {$ref: "#/components/schemas/Time"}
      lines: {type: array, items: {$ref: "#/components/schemas/Line"}}
      payouts: {type: array, items: {$ref: "#/components/schemas/Payout"}}
      legs: {type: array, items: {$ref: "#/components/schemas/Leg"}}
      notifications: {type: array, items: {$ref: "#/components/schemas/Notification"}}
      entries: {type: array, maxItems: 1000, items: {$ref: "#/components/schemas/Entry"}}
      entries_omitted: {type: string, description: Why it has no entries.}

  SettlementSummary:
    type: object
    required: [id, cycle, created, payouts]
    properties:
      id: {type: string}
      cycle: {type: string}
      previous_cycle: {type: string}
      created: {$ref: "#/components/schemas/Time"}
      payouts: {type: array, items: {$ref: "#/components/schemas/Payout"}}

  SettlementPage:
    type: object
    required: [settlements]
    properties:
      settlements: {type: array, items: {$ref: "#/components/schemas/SettlementSummary"}}
      next: {type: string}
