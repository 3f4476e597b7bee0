openapi: 3.0.3
info:
  title: Lockstep payments, signed API
  version: "1"
  description: |
    Merchants call these routes at --public-listen, in any region. Every POST can be repeated.

    Sign each request with Ed25519 or SHA256withRSA. The signed text has five parts, joined by line feeds: Lockstep-Merchant, Lockstep-Timestamp,
    the method, the path with its query as sent, and the body. A list answers 400 to a parameter that it does not know.
security: [{merchant: [], timestamp: [], signature: []}]
paths:
  /v1/payments:
    post:
      operationId: createPayment
      summary: Create an order's payment through a channel, or return it
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/PaymentRequest"}}}
      responses: &paymentResponses
        "200": {$ref: "#/components/responses/PaymentResult"}
        "202": {$ref: "#/components/responses/PaymentResult"}
        "422": {$ref: "#/components/responses/PaymentEnded"}
        default: {$ref: "#/components/responses/Failure"}
      callbacks:
        notification:
          "{notify_url}":
            post:
              summary: An event, sent to the merchant's notify_url and signed with the service's key
              parameters:
                - {name: Lockstep-Signature-Next, in: header, description: A second signature during a key rotation., schema: {type: string}}
              requestBody:
                required: true
                content: {application/json: {schema: {$ref: "#/components/schemas/Event"}}}
              responses:
                2XX: {description: The event is delivered.}
                "429":
                  description: The service pauses its requests to this URL.
                  headers: {Retry-After: {description: Seconds or a date., schema: {type: string}}}
                default: {description: The event is sent again later.}
    get:
      operationId: listPayments
      summary: List payments of all methods, newest first
      parameters:
        - $ref: "#/components/parameters/OrderNo"
        - $ref: "#/components/parameters/Buyer"
        - $ref: "#/components/parameters/MethodFilter"
        - $ref: "#/components/parameters/StateFilter"
        - $ref: "#/components/parameters/From"
        - $ref: "#/components/parameters/To"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: A page, or with order_no one payment.
          content: {application/json: {schema: {$ref: "#/components/schemas/PageOrPayment"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/payments/{id}:
    parameters: &payment [{$ref: "#/components/parameters/PaymentID"}]
    get:
      operationId: getPayment
      summary: Get a payment
      responses:
        "200": {$ref: "#/components/responses/PaymentResult"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/payments/{id}/challenge:
    parameters: *payment
    post:
      operationId: answerChallenge
      summary: Report your own verification of the payer
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [passed], properties: {passed: {type: boolean}}}}}
      responses: *paymentResponses
  /v1/payments/{id}/capture:
    parameters: *payment
    post:
      operationId: capturePayment
      summary: Capture a whole authorization
      responses: *paymentResponses
  /v1/payments/{id}/close:
    parameters: *payment
    post:
      operationId: closePayment
      summary: End an unpaid payment
      responses: *paymentResponses
  /v1/payments/{id}/refunds:
    parameters: *payment
    post:
      operationId: refundPayment
      summary: Refund through the same channel, or to the buyer's balance
      requestBody: {$ref: "#/components/requestBodies/NewRefund"}
      responses:
        "200": {$ref: "#/components/responses/RefundResult"}
        "202": {$ref: "#/components/responses/RefundResult"}
        "422": {$ref: "#/components/responses/RefundFailed"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/balance:
    get:
      operationId: getBalance
      summary: Get what the platform owes you
      responses:
        "200":
          description: One item for each currency.
          content: {application/json: {schema: {$ref: "#/components/schemas/OwnBalance"}}}
        default: {$ref: "#/components/responses/Failure"}
  /v1/settlements:
    get:
      operationId: listSettlements
      summary: List your settlements
      parameters: [{$ref: "#/components/parameters/Limit"}, {$ref: "#/components/parameters/After"}]
      responses:
        "200": {$ref: "#/components/responses/SettlementsResult"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/settlements/{cycle}:
    get:
      operationId: getStatement
      summary: Get a statement
      parameters: [{$ref: "#/components/parameters/Cycle"}, {$ref: "#/components/parameters/StatementFormat"}, {$ref: "#/components/parameters/Bom"}]
      responses:
        "200": {$ref: "#/components/responses/StatementResult"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/settlements/{cycle}/entries:
    get:
      operationId: getEntries
      summary: Get the payments, refunds and fees behind a payout
      parameters: [{$ref: "#/components/parameters/Cycle"}, {$ref: "#/components/parameters/EntriesFormat"}, {$ref: "#/components/parameters/Bom"}]
      responses:
        "200": {$ref: "#/components/responses/EntriesResult"}
        default: {$ref: "#/components/responses/Failure"}
  /v1/signing-key:
    get:
      operationId: getSigningKey
      summary: Get the key that signs notifications
      security: []
      responses:
        "200":
          description: Ed25519 keys in PEM. During a rotation, accept both.
          content:
            application/json:
              schema: {type: object, required: [public_key], properties: {public_key: {type: string}, next_public_key: {type: string}}}
        default: {$ref: "#/components/responses/Failure"}
components:
  securitySchemes:
    merchant: {type: apiKey, in: header, name: Lockstep-Merchant, description: The merchant's id.}
    timestamp: {type: apiKey, in: header, name: Lockstep-Timestamp, description: "Unix seconds, within 5 minutes of the service's clock."}
    signature: {type: apiKey, in: header, name: Lockstep-Signature, description: The signature in standard base64.}
  responses:
    PaymentResult:
      description: The payment. A POST answers 202 while it is not final.
      content: {application/json: {schema: {$ref: "#/components/schemas/Payment"}}}
    PaymentEnded:
      description: The payment has ended unpaid, or the request was refused.
      content:
        application/json: {schema: {$ref: "#/components/schemas/Payment"}}
        application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}
  schemas:
    PaymentRequest:
      type: object
      required: [order_no, method, amount, currency]
      properties:
        order_no: {type: string, minLength: 1, maxLength: 64, description: It identifies the payment.}
        method: {type: string, enum: [card, wechat, alipay]}
        amount: {type: integer, format: int64, minimum: 1, maximum: 999999999999, description: Minor units.}
        currency: {$ref: "#/components/schemas/Currency"}
        description: {type: string, maxLength: 127}
        card_token: {type: string, pattern: "^[0-9]{12,19}$", description: "For card: a network token. Never send a card number."}
        manual_capture: {type: boolean, description: "For card: stop at authorized."}
        openid: {type: string, maxLength: 128, description: "For wechat: the payer's id in your mini program. The answer then has pay_params."}
        expires_in: {type: integer, format: int64, minimum: 120, maximum: 604800, description: Seconds. The default is 900.}
        order: {type: string, description: The id of a reservation that the payment sells.}
        top_up: {type: string, description: The buyer whose balance receives the amount.}
        payer: {type: string, maxLength: 128, description: Your id for the customer.}
        country: {type: string}
        client_ip: {type: string}
    PageOrPayment:
      oneOf: [{$ref: "#/components/schemas/PaymentPage"}, {$ref: "#/components/schemas/Payment"}]
    Payment:
      type: object
      description: A balance payment has only the required fields.
      required: [id, merchant, order_no, state, method, amount, currency, refunded]
      properties:
        id: {type: string}
        merchant: {type: string}
        order_no: {type: string}
        state: {$ref: "#/components/schemas/PaymentState"}
        reason: {type: string, description: Why it is not paid.}
        method: {$ref: "#/components/schemas/Method"}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
        refunded: {$ref: "#/components/schemas/Amount"}
        corrected: {$ref: "#/components/schemas/Amount"}
        adjusted: {$ref: "#/components/schemas/Amount"}
        refundable: {$ref: "#/components/schemas/Amount"}
        disputed: {$ref: "#/components/schemas/Amount"}
        pay_url: {type: string, description: Show it as a QR code while the state is awaiting_payer.}
        pay_params: {$ref: "#/components/schemas/PayParams"}
        top_up: {type: string}
        created: {$ref: "#/components/schemas/Time"}
        expires: {$ref: "#/components/schemas/Time"}
        paid_at: {$ref: "#/components/schemas/Time"}
        route: {type: string}
        risk: {$ref: "#/components/schemas/Verdict"}
        settlement: {$ref: "#/components/schemas/Terms"}
        attempts: {type: array, items: {$ref: "#/components/schemas/Attempt"}}
        legs: {type: array, items: {$ref: "#/components/schemas/Leg"}}
        refunds: {type: array, items: {$ref: "#/components/schemas/Refund"}}
        notifications: {type: array, items: {$ref: "#/components/schemas/Notification"}}
    OwnBalance:
      type: object
      required: [merchant, balances]
      properties:
        merchant: {type: string}
        last_cycle: {type: string}
        payouts_held: {type: boolean}
        balances: {type: array, items: {$ref: "#/components/schemas/CurrencyBalance"}}
    CurrencyBalance:
      type: object
      description: unsettled is booked and not paid out, after fees. unbooked has the balance payments and refunds that will follow, before fees.
      required: [currency, unsettled, unbooked, paid_out]
      properties:
        currency: {$ref: "#/components/schemas/Currency"}
        unsettled: {$ref: "#/components/schemas/Amount"}
        unbooked: {$ref: "#/components/schemas/Amount"}
        paid_out: {$ref: "#/components/schemas/Amount"}
