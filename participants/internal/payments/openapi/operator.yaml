openapi: 3.0.3
info:
  title: Lockstep payments, settings, lists and day end
  version: "1"
  description: |
    Operators call these routes at --listen, in any region. With TLS, the caller needs the route's right; see docs/access.md.
    A list answers 400 to a parameter that it does not know. The balance API is described at /v1/openapi.json.
paths:
  /settings:
    get:
      operationId: getSettings
      summary: Get the settings
      responses: &settings
        "200":
          description: The stored settings.
          content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: replaceSettings
      summary: Replace the settings, and remove every omitted field
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Settings"}}}
      responses: *settings
    patch:
      operationId: patchSettings
      summary: Change some fields of the settings
      requestBody: {$ref: "#/components/requestBodies/Patch"}
      responses: *settings
  /merchants:
    get:
      operationId: listMerchants
      summary: List the merchants by id
      parameters: [{$ref: "#/components/parameters/Limit"}, {$ref: "#/components/parameters/After"}]
      responses:
        "200":
          description: A page.
          content: {application/json: {schema: {$ref: "#/components/schemas/MerchantPage"}}}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}:
    parameters: [{$ref: "#/components/parameters/MerchantID"}]
    get:
      operationId: getMerchant
      summary: Get a merchant
      responses: &merchant
        "200":
          description: The stored merchant.
          content: {application/json: {schema: {$ref: "#/components/schemas/Merchant"}}}
        default: {$ref: "#/components/responses/Failure"}
    put:
      operationId: replaceMerchant
      summary: Create or replace a merchant, and remove every omitted field
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Merchant"}}}
      responses: *merchant
    patch:
      operationId: patchMerchant
      summary: Change some fields of a merchant
      requestBody: {$ref: "#/components/requestBodies/Patch"}
      responses: *merchant
  /merchants/{id}/balances:
    get:
      operationId: getBook
      summary: Get a merchant's book
      parameters: [{$ref: "#/components/parameters/MerchantID"}]
      responses:
        "200":
          description: The book.
          content: {application/json: {schema: {$ref: "#/components/schemas/Book"}}}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/earlier-income:
    post:
      operationId: bookEarlierIncome
      summary: Book a merchant's income from before the services were joined, and any that its book lacks
      parameters: [{$ref: "#/components/parameters/MerchantID"}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/AdoptionRequest"}}}
      responses:
        "202":
          description: The request is stored, and the booking continues in the background.
          content: {application/json: {schema: {$ref: "#/components/schemas/Adoption"}}}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/settlements:
    get:
      operationId: listSettlements
      summary: List a merchant's settlements
      parameters: [{$ref: "#/components/parameters/MerchantID"}, {$ref: "#/components/parameters/Limit"}, {$ref: "#/components/parameters/After"}]
      responses:
        "200": {$ref: "#/components/responses/SettlementsResult"}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/settlements/{cycle}:
    get:
      operationId: getStatement
      summary: Get a statement
      parameters: [{$ref: "#/components/parameters/MerchantID"}, {$ref: "#/components/parameters/Cycle"}, {$ref: "#/components/parameters/StatementFormat"}, {$ref: "#/components/parameters/Bom"}]
      responses:
        "200": {$ref: "#/components/responses/StatementResult"}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/settlements/{cycle}/entries:
    get:
      operationId: getEntries
      summary: Get the payments, refunds and fees behind a payout
      parameters: [{$ref: "#/components/parameters/MerchantID"}, {$ref: "#/components/parameters/Cycle"}, {$ref: "#/components/parameters/EntriesFormat"}, {$ref: "#/components/parameters/Bom"}]
      responses:
        "200": {$ref: "#/components/responses/EntriesResult"}
        default: {$ref: "#/components/responses/Failure"}
  /settlements:
    post:
      operationId: settle
      summary: Settle a cycle
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/SettlementRequest"}}}
      responses:
        "200": {$ref: "#/components/responses/Settled"}
        "409": {$ref: "#/components/responses/Settled"}
        "503": {$ref: "#/components/responses/Settled"}
        default: {$ref: "#/components/responses/Failure"}
  /payments:
    get:
      operationId: listPayments
      summary: List payments of all methods, newest first
      parameters:
        - {name: merchant, in: query, schema: {type: string}}
        - $ref: "#/components/parameters/Buyer"
        - $ref: "#/components/parameters/MethodFilter"
        - $ref: "#/components/parameters/StateFilter"
        - $ref: "#/components/parameters/From"
        - $ref: "#/components/parameters/To"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: A page.
          content: {application/json: {schema: {$ref: "#/components/schemas/PaymentPage"}}}
        default: {$ref: "#/components/responses/Failure"}
  /payments/{id}:
    get:
      operationId: getPayment
      summary: Get a payment of any method, by its id or by an order or refund number from a channel's statement
      parameters: [{$ref: "#/components/parameters/PaymentID"}]
      responses:
        "200":
          description: The payment.
          content: {application/json: {schema: {$ref: "#/components/schemas/AnyPayment"}}}
        default: {$ref: "#/components/responses/Failure"}
  /payments/{id}/resolve:
    post:
      operationId: resolvePayment
      summary: Record the result of a channel's order or refund, or stop or resume the calls for it
      parameters: [{name: id, in: path, required: true, description: An attempt's order_id or a refund's id., schema: {type: string}}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ResolutionRequest"}}}
      responses:
        "200":
          description: The payment after the action.
          content: {application/json: {schema: {$ref: "#/components/schemas/ChannelPayment"}}}
        default: {$ref: "#/components/responses/Failure"}
  /payments/{id}/refunds:
    post:
      operationId: refundPayment
      summary: Refund a payment of any method, or a top-up
      parameters: [{$ref: "#/components/parameters/PaymentID"}]
      requestBody: {$ref: "#/components/requestBodies/NewRefund"}
      responses:
        "200": {$ref: "#/components/responses/RefundResult"}
        "202": {$ref: "#/components/responses/RefundResult"}
        "422": {$ref: "#/components/responses/RefundFailed"}
        default: {$ref: "#/components/responses/Failure"}
  /buyers/{id}:
    get:
      operationId: getBuyer
      summary: Get a buyer's balance
      parameters: [{$ref: "#/components/parameters/BuyerID"}]
      responses:
        "200":
          description: The buyer.
          content: {application/json: {schema: {$ref: "#/components/schemas/BuyerAccount"}}}
        default: {$ref: "#/components/responses/Failure"}
  /buyers/{id}/history:
    get:
      operationId: getHistory
      summary: List the changes of a buyer's balance, newest first
      parameters:
        - $ref: "#/components/parameters/BuyerID"
        - $ref: "#/components/parameters/From"
        - $ref: "#/components/parameters/To"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: A page.
          content: {application/json: {schema: {$ref: "#/components/schemas/HistoryPage"}}}
        default: {$ref: "#/components/responses/Failure"}
  /channels:
    get:
      operationId: getChannels
      summary: Get this process's record of each channel
      responses:
        "200":
          description: The channels by name.
          content: {application/json: {schema: {$ref: "#/components/schemas/ChannelHealths"}}}
        default: {$ref: "#/components/responses/Failure"}
  /channels/{name}/orders:
    get:
      operationId: exportOrders
      summary: Export a channel's orders and refunds around a day
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
        - {name: day, in: query, required: true, schema: {$ref: "#/components/schemas/Day"}}
      responses:
        "200":
          description: The file that lockstep recon compare --orders reads.
          content: {text/csv: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Failure"}
  /gateway/state:
    get:
      operationId: getState
      summary: Count this region's channel payments, and check the books against their postings
      description: At --gateway-listen, and in the older gateway command, the path is /state.
      responses:
        "200":
          description: The state of this region's replica.
          content: {application/json: {schema: {$ref: "#/components/schemas/GatewayState"}}}
        default: {$ref: "#/components/responses/Failure"}
  /messages:
    get:
      operationId: listAbandonedMessages
      summary: List the messages whose retries have ended
      parameters: [{$ref: "#/components/parameters/After"}]
      responses:
        "200":
          description: A page.
          content: {application/json: {schema: {$ref: "#/components/schemas/AbandonedPage"}}}
        default: {$ref: "#/components/responses/Failure"}
  /messages/resend:
    post:
      operationId: resendMessages
      summary: Restart the retries of the abandoned messages that match all given fields
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ResendRequest"}}}
      responses:
        "200":
          description: The number of events that will be sent again.
          content: {application/json: {schema: {$ref: "#/components/schemas/Resent"}}}
        default: {$ref: "#/components/responses/Failure"}
  /day-end:
    post:
      operationId: endDay
      summary: Reconcile and settle a day now
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/DayEndRequest"}}}
      responses:
        "200":
          description: The day's report.
          content: {application/json: {schema: {$ref: "#/components/schemas/DayReport"}}}
        default: {$ref: "#/components/responses/Failure"}
  /day-end/days/{day}:
    get:
      operationId: getDay
      summary: Get a day's report
      parameters: [{name: day, in: path, required: true, schema: {$ref: "#/components/schemas/Day"}}]
      responses:
        "200":
          description: The day's report.
          content: {application/json: {schema: {$ref: "#/components/schemas/DayReport"}}}
        default: {$ref: "#/components/responses/Failure"}
  /day-end/cases:
    get:
      operationId: listCases
      summary: List the open cases, newest first
      parameters:
        - {name: channel, in: query, schema: {type: string}}
        - {name: day, in: query, schema: {$ref: "#/components/schemas/Day"}}
        - {name: all, in: query, description: Includes the cases that have ended., schema: {type: boolean}}
      responses:
        "200":
          description: The newest cases.
          content: {application/json: {schema: {$ref: "#/components/schemas/CaseList"}}}
        default: {$ref: "#/components/responses/Failure"}
  /day-end/cases/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      operationId: getCase
      summary: Get a case
      responses:
        "200":
          description: The case.
          content: {application/json: {schema: {$ref: "#/components/schemas/Case"}}}
        default: {$ref: "#/components/responses/Failure"}
    post:
      operationId: decideCase
      summary: Book, reverse or close a case
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/CaseDecision"}}}
      responses:
        "200":
          description: The case, which has ended.
          content: {application/json: {schema: {$ref: "#/components/schemas/Case"}}}
        default: {$ref: "#/components/responses/Failure"}
  /settings/versions/{version}:
    get:
      operationId: getSettingsVersion
      summary: Get a version of the settings
      parameters:
        - {name: version, in: path, required: true, schema: {type: integer, format: int64}}
      responses:
        "200":
          description: The version.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Settings"}}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/versions/{version}:
    get:
      operationId: getMerchantVersion
      summary: Get a version of a merchant
      parameters:
        - $ref: "#/components/parameters/MerchantID"
        - {name: version, in: path, required: true, schema: {type: integer, format: int64}}
      responses:
        "200":
          description: The version.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Merchant"}}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/hold:
    post:
      operationId: holdPayouts
      summary: Hold or release a merchant's payouts
      parameters:
        - $ref: "#/components/parameters/MerchantID"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/HoldRequest"}}}
      responses:
        "200":
          description: It applies to the cycles after last_cycle.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Hold"}}
        default: {$ref: "#/components/responses/Failure"}
  /merchants/{id}/refund-limit:
    post:
      operationId: limitRefunds
      summary: Set or remove the most that a merchant's refunds may put it in debt
      parameters:
        - $ref: "#/components/parameters/MerchantID"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/RefundLimitRequest"}}}
      responses:
        "200":
          description: The limit, if there is one.
          content:
            application/json: {schema: {$ref: "#/components/schemas/RefundLimit"}}
        default: {$ref: "#/components/responses/Failure"}
  /adjustments:
    post:
      operationId: adjust
      summary: Post a chargeback or another adjustment, once for each number
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/AdjustmentRequest"}}}
      responses:
        "200":
          description: The adjustment.
          content:
            application/json: {schema: {$ref: "#/components/schemas/PostedAdjustment"}}
        default: {$ref: "#/components/responses/Failure"}
  /adjustments/{number}:
    get:
      operationId: getAdjustment
      summary: Get an adjustment
      parameters:
        - {name: number, in: path, required: true, schema: {type: string}}
      responses:
        "200":
          description: The adjustment.
          content:
            application/json: {schema: {$ref: "#/components/schemas/PostedAdjustment"}}
        default: {$ref: "#/components/responses/Failure"}
  /audit:
    get:
      operationId: listActions
      summary: List the audit trail, newest first
      parameters:
        - {name: merchant, in: query, schema: {type: string}}
        - {name: buyer, in: query, schema: {type: string}}
        - {name: routine, in: query, description: "Selects or omits settlements, deposits, withdrawals and transfers.", schema: {type: boolean}}
        - $ref: "#/components/parameters/From"
        - $ref: "#/components/parameters/To"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/After"
      responses:
        "200":
          description: A page.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ActionPage"}}
        default: {$ref: "#/components/responses/Failure"}
  /reports/{day}:
    get:
      operationId: getReport
      summary: Get the platform's daily report
      parameters:
        - {name: day, in: path, required: true, schema: {$ref: "#/components/schemas/Day"}}
        - $ref: "#/components/parameters/StatementFormat"
        - {name: check, in: query, schema: {type: boolean}, description: "Read all postings and buyers, even in a large deployment."}
      responses:
        "200":
          description: The report.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Report"}}
            text/csv: {schema: {type: string}}
            text/html: {schema: {type: string}}
        default: {$ref: "#/components/responses/Failure"}
  /reports/{day}/entries:
    get:
      operationId: getReportEntries
      summary: List the postings behind a daily report
      parameters:
        - {name: day, in: path, required: true, schema: {$ref: "#/components/schemas/Day"}}
        - {name: type, in: query, schema: {type: string}}
        - $ref: "#/components/parameters/EntriesFormat"
      responses:
        "200":
          description: One row for each posting and currency.
          content:
            application/json: {schema: {$ref: "#/components/schemas/ReportEntries"}}
            text/csv: {schema: {type: string}}
        default: {$ref: "#/components/responses/Failure"}
components:
  parameters:
    MerchantID: {name: id, in: path, required: true, schema: {type: string}}
    BuyerID: {name: id, in: path, required: true, schema: {type: string}}
  requestBodies:
    Patch:
      required: true
      description: A JSON merge patch (RFC 7396). Objects are merged, null removes a field, and an array is replaced whole.
      content: {application/json: {schema: {type: object, additionalProperties: true}}}
  responses:
    Settled:
      description: 200 if every merchant is settled. Otherwise failed names the others; repeat the request after 503.
      content:
        application/json: {schema: {$ref: "#/components/schemas/Settlements"}}
        application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}
  schemas:
    Version: {type: integer, format: int64, description: A request that has it changes only that version.}
    Price:
      type: object
      properties:
        basis_points: {type: integer, format: int64, minimum: 0, maximum: 10000}
        fixed: {type: object, description: Minor units by currency., additionalProperties: {type: integer, format: int64, minimum: 0}}
    Settings:
      type: object
      required: [zone]
      properties:
        version: {$ref: "#/components/schemas/Version"}
        zone: {type: string, example: Asia/Shanghai, description: A business day ends at midnight in this zone.}
        channels: {type: object, nullable: true, additionalProperties: {$ref: "#/components/schemas/Channel"}}
        rates: {type: object, example: {USD/CNY: "7.1250"}, additionalProperties: {type: string}}
        lists: {type: object, additionalProperties: {type: array, nullable: true, items: {type: string}}}
        risk: {type: array, items: {$ref: "#/components/schemas/RiskRule"}}
        routes: {type: array, items: {$ref: "#/components/schemas/Route"}}
        scoring: {$ref: "#/components/schemas/Scoring"}
        routing: {$ref: "#/components/schemas/Routing"}
        channel_timeout_ms: {type: integer, format: int64, minimum: 100, maximum: 30000, default: 5000}
        notify_retry_seconds: {type: array, minItems: 1, maxItems: 20, items: {type: integer, format: int64, minimum: 1, maximum: 86400}}
        subscribers: {type: object, maxProperties: 16, additionalProperties: {$ref: "#/components/schemas/Subscriber"}}
        manual_day_end: {type: boolean}
        require_reconciliation: {type: boolean, description: Refuses to pay out uncompared payments without a waiver.}
        reason: {$ref: "#/components/schemas/Reason"}
    Channel:
      type: object
      required: [currencies]
      properties:
        currencies: {type: array, minItems: 1, items: {$ref: "#/components/schemas/Currency"}}
        cost: {$ref: "#/components/schemas/Price"}
        disabled: {type: boolean}
    RiskRule:
      type: object
      required: [name, when, action]
      properties:
        name: {type: string}
        when: {type: string, description: A CEL expression.}
        action: {type: string, enum: [allow, deny, challenge]}
    Route:
      type: object
      required: [name, when, channels]
      properties:
        name: {type: string}
        when: {type: string, description: A CEL expression.}
        channels: {type: array, items: {type: string}}
    Scoring:
      type: object
      required: [url, timeout_ms]
      properties:
        url: {type: string}
        timeout_ms: {type: integer, format: int64, maximum: 5000}
        fallback_score: {type: number, format: double}
    Routing:
      type: object
      properties:
        min_success_rate: {type: number, format: double, default: 0.9}
        breaker_failures: {type: integer, default: 5}
        breaker_seconds: {type: integer, default: 30}
    Subscriber:
      type: object
      description: It has either url or topic.
      properties:
        url: {type: string}
        topic: {type: string}
    Merchant:
      type: object
      required: [currency]
      properties:
        version: {$ref: "#/components/schemas/Version"}
        currency: {$ref: "#/components/schemas/Currency"}
        public_keys: {type: array, nullable: true, maxItems: 4, items: {type: string, description: An Ed25519 or RSA key in PEM.}}
        fee: {$ref: "#/components/schemas/Price"}
        method_fees: {type: object, description: By method., additionalProperties: {$ref: "#/components/schemas/Price"}}
        notify_url: {type: string}
        top_ups: {type: boolean}
        rate_limit:
          type: object
          description: At each process, for signed requests and separately for balance payments.
          required: [per_second]
          properties: {per_second: {type: integer, minimum: 1}, burst: {type: integer, description: The default is per_second.}}
        disabled: {type: boolean}
        alias:
          type: object
          description: The service sets it if the merchant must sign with another id than its own.
          required: [balance_api, public_api]
          properties: {balance_api: {type: string}, public_api: {type: string}}
        reason: {$ref: "#/components/schemas/Reason"}
    ListedMerchant:
      type: object
      required: [id, settings]
      properties:
        id: {type: string}
        settings: {$ref: "#/components/schemas/Merchant"}
    MerchantPage:
      type: object
      required: [merchants]
      properties:
        merchants: {type: array, items: {$ref: "#/components/schemas/ListedMerchant"}}
        next: {type: string}
    Book:
      type: object
      required: [balances, last_cycle]
      properties:
        balances:
          type: object
          description: By account and currency.
          additionalProperties: {type: object, additionalProperties: {$ref: "#/components/schemas/Amount"}}
        last_cycle: {type: string}
        unbooked: {$ref: "#/components/schemas/Amount"}
        unbooked_currency: {$ref: "#/components/schemas/Currency"}
        hold: {$ref: "#/components/schemas/Author"}
        holds: {type: array, items: {$ref: "#/components/schemas/NamedHold"}}
        max_debt: {$ref: "#/components/schemas/Amount"}
    SettlementRequest:
      type: object
      required: [cycle]
      properties:
        cycle: {type: string, example: "2026-11-20"}
        merchant: {type: string, description: "Without it, all merchants are settled."}
        early: {type: boolean, description: Allows today's cycle.}
        accept_doubt: {type: boolean}
        waiver: {type: string, maxLength: 200, description: Why payments may be paid out before their statements are compared.}
        reason: {$ref: "#/components/schemas/Reason"}
    Settlements:
      type: object
      required: [settlements]
      properties:
        settlements: {type: array, items: {$ref: "#/components/schemas/Statement"}}
        failed: {type: object, additionalProperties: {type: string}}
        in_doubt: {type: array, items: {type: string}}
        uncompared: {type: array, items: {type: object, properties: {channel: {type: string}, day: {type: string}}}}
        warning: {type: string}
    AdoptionRequest:
      type: object
      required: [reason]
      properties:
        reason: {type: string, minLength: 1, maxLength: 200}
    Adoption:
      type: object
      description: by, reason and at are those of the first request for this merchant.
      required: [merchant, by, reason, at, done]
      properties:
        merchant: {type: string}
        by: {type: string}
        reason: {type: string}
        at: {$ref: "#/components/schemas/Time"}
        done: {type: boolean}
    AnyPayment:
      oneOf: [{$ref: "#/components/schemas/ChannelPayment"}, {$ref: "#/components/schemas/BalancePayment"}]
    ChannelPayment:
      type: object
      required: [id, merchant, order_no, state, method, amount, currency, refunded, created, expires, risk, settlement, attempts]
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
        pay_url: {type: string}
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
        resolutions: {type: array, items: {$ref: "#/components/schemas/Resolution"}}
        adjustments: {type: array, items: {$ref: "#/components/schemas/Adjustment"}}
    BalancePayment:
      type: object
      description: The balance API's payment. Its document at /v1/openapi.json describes items, risk and refusals.
      required: [id, merchant, order_no, buyer, amount, currency, state, refunded, gid, created_ms]
      properties:
        id: {type: string}
        merchant: {type: string}
        order_no: {type: string}
        buyer: {type: string}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
        channel: {type: string}
        items: {type: array, items: {type: object, additionalProperties: true}}
        order: {type: string, description: The id of the reservation that the payment sells.}
        risk: {type: object, additionalProperties: true}
        state: {$ref: "#/components/schemas/PaymentState"}
        reason: {type: string, description: Why it was refused.}
        field: {type: string, description: The field of the request that caused the refusal.}
        refunded: {$ref: "#/components/schemas/Amount"}
        gid: {type: string}
        created_ms: {type: integer, format: int64}
        decided_ms: {type: integer, format: int64}
        refusals: {type: array, items: {type: object, additionalProperties: true}}
    ResolutionRequest:
      type: object
      required: [action, reason]
      properties:
        action: {type: string, enum: [succeeded, failed, retry, hold]}
        reason: {type: string, minLength: 1, maxLength: 200}
    Resolution:
      type: object
      description: An operator's action on the order or refund that has this number at the channel.
      required: [number, action, reason, by, at]
      properties:
        number: {type: string}
        action: {type: string}
        reason: {type: string}
        by: {type: string}
        at: {$ref: "#/components/schemas/Time"}
    Adjustment:
      type: object
      description: A correction at day end. amount is the change to what the channel has collected.
      required: [number, action, reason, by, at, amount, legs]
      properties:
        number: {type: string}
        action: {type: string, description: book or reverse.}
        reason: {type: string}
        by: {type: string}
        at: {$ref: "#/components/schemas/Time"}
        amount: {$ref: "#/components/schemas/Amount"}
        listed_at: {$ref: "#/components/schemas/Time"}
        legs: {type: array, nullable: true, items: {$ref: "#/components/schemas/Leg"}}
    CountsByState: {type: object, additionalProperties: {type: integer}}
    GatewayState:
      type: object
      required: [payments, refunds, notifications, unresolved, review, balances, faults]
      properties:
        payments: {$ref: "#/components/schemas/CountsByState"}
        refunds: {$ref: "#/components/schemas/CountsByState"}
        notifications: {$ref: "#/components/schemas/CountsByState"}
        messages: {$ref: "#/components/schemas/CountsByState"}
        unbooked: {type: integer, description: The number of payments and refunds that may not be booked yet.}
        unresolved: {type: array, description: Up to 100 payments that wait for a channel's answer., items: {type: string}}
        review: {type: array, description: Up to 100 order and refund numbers that an operator must resolve., items: {type: string}}
        balances:
          type: object
          description: The sum of the merchants' books, by account and currency.
          additionalProperties: {type: object, additionalProperties: {$ref: "#/components/schemas/Amount"}}
        faults: {type: array, description: Rely on them only when no payment is changing and replication has caught up., items: {type: string}}
        unconfirmed: {type: array, description: Those of the faults that the first of two readings lacked. A payment in flight may be their cause., items: {type: string}}
    BuyerAccount:
      type: object
      description: balance is available, and frozen is held by open debits.
      required: [id, status, currency, balance, frozen, points]
      properties:
        id: {type: string}
        status: {type: string, enum: [open, frozen, closed]}
        currency: {$ref: "#/components/schemas/Currency"}
        balance: {$ref: "#/components/schemas/Amount"}
        frozen: {$ref: "#/components/schemas/Amount"}
        points: {type: integer, format: int64}
        debt: {$ref: "#/components/schemas/Amount"}
    Movement:
      type: object
      description: A debit is negative. at is missing if the time is unknown.
      required: [id, type, amount, currency]
      properties:
        id: {type: string}
        type: {type: string, enum: [opening, transfer, adjustment, deposit, withdrawal, correction, payment, refund, top_up, top_up_refund, top_up_correction]}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
        at: {$ref: "#/components/schemas/Time"}
        merchant: {type: string}
        payment: {type: string}
        order_no: {type: string}
        number: {type: string, description: "The number of a refund, deposit or withdrawal."}
        other_buyer: {type: string}
        by: {type: string}
        reason: {type: string}
    HistoryPage:
      type: object
      required: [entries]
      properties:
        entries: {type: array, items: {$ref: "#/components/schemas/Movement"}}
        next: {type: string}
    Day: {type: string, example: "2026-11-20"}
    ChannelHealths: {type: object, additionalProperties: {$ref: "#/components/schemas/ChannelHealth"}}
    ChannelHealth:
      type: object
      required: [breaker, calls, success_rate]
      properties:
        breaker: {type: string, enum: [closed, half-open, open]}
        calls: {type: integer}
        success_rate: {type: number, format: double}
    AbandonedMessage:
      type: object
      required: [id, to, merchant, events]
      properties:
        id: {type: string}
        to: {type: string}
        merchant: {type: string}
        events: {type: array, items: {type: string}}
        error: {type: string}
    AbandonedPage:
      type: object
      required: [abandoned]
      properties:
        abandoned: {type: array, items: {$ref: "#/components/schemas/AbandonedMessage"}}
        next: {type: string}
    ResendRequest:
      type: object
      properties: {id: {type: string}, to: {type: string}, merchant: {type: string}}
    Resent:
      type: object
      required: [queued]
      properties: {queued: {type: integer}}
    DayEndRequest:
      type: object
      required: [day]
      properties:
        day: {$ref: "#/components/schemas/Day"}
        early: {type: boolean, description: Allows today.}
        settle: {type: boolean, description: "With false, it only compares the statements."}
        waiver: {type: string, maxLength: 200, description: Why payments may be paid out before their statements are compared.}
        reason: {$ref: "#/components/schemas/Reason"}
    DayReport:
      type: object
      required: [day, channels, settled]
      properties:
        day: {$ref: "#/components/schemas/Day"}
        channels: {type: object, additionalProperties: {$ref: "#/components/schemas/ChannelReport"}}
        settled: {type: boolean}
        bank: {$ref: "#/components/schemas/ChannelReport"}
        early: {type: boolean, description: The day had not ended. It is reconciled again when it has.}
        error: {type: string}
        books_in_doubt: {type: array, description: The merchants that were not settled., items: {type: string}}
        warning: {type: string}
    ChannelReport:
      type: object
      description: resolved counts the differences that needed no operator, and cases those that were left open.
      required: [matched, resolved, cases]
      properties:
        matched: {type: integer, format: int64}
        resolved: {type: integer}
        cases: {type: integer}
        error: {type: string, description: Why the statement could not be compared.}
        waived: {type: boolean, description: An operator has closed the case about that error.}
        items: {type: array, items: {$ref: "#/components/schemas/BankItem"}}
        at: {$ref: "#/components/schemas/Time"}
    Case:
      type: object
      description: A difference between the payments and a channel's statement. file, part, line and raw locate it in the statement. correction is the adjustment that would end it.
      required: [id, channel, kind, day, class, status, text, found_ms]
      properties:
        id: {type: string}
        channel: {type: string}
        kind: {type: string}
        day: {type: string, example: "20261120"}
        class: {type: string}
        status: {type: string}
        key: {type: string}
        text: {type: string}
        ours: {$ref: "#/components/schemas/CaseRow"}
        theirs: {$ref: "#/components/schemas/CaseRow"}
        file: {type: string}
        part: {type: integer}
        line: {type: integer, format: int64}
        raw: {type: string}
        merchant: {type: string}
        order_no: {type: string}
        candidates: {type: array, items: {$ref: "#/components/schemas/CaseCandidate"}}
        correction: {$ref: "#/components/schemas/Amount"}
        outcome: {type: string}
        who: {type: string}
        attempts: {type: integer}
        found_ms: {type: integer, format: int64}
        ended_ms: {type: integer, format: int64}
    CaseRow:
      type: object
      required: [Key, Amount, Currency, State, AtMS]
      properties:
        Key: {type: string}
        Amount: {$ref: "#/components/schemas/Amount"}
        Currency: {$ref: "#/components/schemas/Currency"}
        State: {type: integer, description: "0 if the statement has none, 1 for paid, 2 for failed, 3 for open."}
        Outgoing: {type: boolean}
        AtMS: {type: integer, format: int64}
        Line: {type: integer, format: int64}
        Offset: {type: integer, format: int64}
        Part: {type: integer}
        Day: {type: string}
        Count: {type: integer, format: int64}
    CaseCandidate:
      type: object
      description: An unmatched record on the other side that may be the same payment.
      required: [key, amount, currency, at_ms]
      properties:
        case: {type: string}
        key: {type: string}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
        at_ms: {type: integer, format: int64}
        file: {type: string}
        line: {type: integer, format: int64}
        raw: {type: string}
    CaseList:
      type: object
      required: [cases, more]
      properties:
        cases: {type: array, items: {$ref: "#/components/schemas/Case"}}
        more: {type: boolean, description: Older cases are not listed. Narrow the filters.}
    CaseDecision:
      type: object
      required: [action, reason]
      properties:
        action: {type: string, enum: [book, reverse, close]}
        reason: {type: string, maxLength: 1000}
        for: {type: string, description: The user on whose behalf a coordinator sends the request.}
    Reason: {type: string, maxLength: 200, description: It goes into the audit trail.}
    Author:
      type: object
      required: [by, at]
      properties: &author
        by: {type: string}
        reason: {type: string}
        at: {$ref: "#/components/schemas/Time"}
    HoldRequest:
      type: object
      required: [held, reason]
      properties:
        held: {type: boolean}
        name: {type: string, maxLength: 200, description: It defaults to the reason. A release needs it if there are several holds.}
        reason: {$ref: "#/components/schemas/Reason"}
    Hold:
      type: object
      required: [held, last_cycle]
      properties:
        held: {type: boolean}
        holds: {type: array, items: {$ref: "#/components/schemas/NamedHold"}}
        last_cycle: {type: string}
    NamedHold:
      type: object
      required: [name, by, at]
      properties:
        name: {type: string}
        by: {type: string}
        reason: {type: string}
        at: {$ref: "#/components/schemas/Time"}
    RefundLimitRequest:
      type: object
      description: It has either max_debt or remove.
      required: [reason]
      properties:
        max_debt: {$ref: "#/components/schemas/Amount"}
        remove: {type: boolean}
        reason: {$ref: "#/components/schemas/Reason"}
    RefundLimit:
      type: object
      properties:
        max_debt: {$ref: "#/components/schemas/Amount"}
    BankItem:
      type: object
      description: A difference between the books and the bank's statements. Its amount leads from the books to the bank.
      required: [text, amount, currency]
      properties:
        day: {$ref: "#/components/schemas/Day"}
        text: {type: string}
        reference: {type: string}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
    BankBalance:
      type: object
      description: balance is the sum of the bank's statements up to the day, and equals books plus the items.
      required: [currency, books, items, balance]
      properties:
        currency: {$ref: "#/components/schemas/Currency"}
        books: {$ref: "#/components/schemas/Amount"}
        items: {type: array, items: {$ref: "#/components/schemas/BankItem"}}
        balance: {$ref: "#/components/schemas/Amount"}
    Receivable:
      type: object
      description: What a channel has collected and not remitted. since is the day of the oldest payment in it.
      required: [channel, currency, amount]
      properties:
        channel: {type: string}
        currency: {$ref: "#/components/schemas/Currency"}
        amount: {$ref: "#/components/schemas/Amount"}
        since: {$ref: "#/components/schemas/Day"}
    Debtor:
      type: object
      required: [merchant, currency, debt]
      properties:
        merchant: {type: string}
        currency: {$ref: "#/components/schemas/Currency"}
        debt: {$ref: "#/components/schemas/Amount"}
    AuditAction:
      type: object
      description: old and new have the changed values by name.
      required: [id, type, by, at]
      properties: &action
        <<: *author
        id: {type: string}
        type: {type: string}
        merchant: {type: string}
        buyer: {type: string}
        payment: {type: string}
        number: {type: string}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
        old: {type: object, additionalProperties: true}
        new: {type: object, additionalProperties: true}
        merchant_name: {type: string}
        outcome: {type: string, description: "requested, accepted or refused, if the change is another transaction than this record."}
    ActionPage:
      type: object
      required: [actions]
      properties:
        actions: {type: array, items: {$ref: "#/components/schemas/AuditAction"}}
        next: {type: string}
    AdjustmentRequest:
      type: object
      description: It names at most one of payment, merchant and buyer. A negative amount debits that, and a negative fee is returned.
      required: [adjustment_no, reason]
      properties:
        adjustment_no: {type: string, minLength: 1, maxLength: 64}
        type: {type: string, description: "chargeback or correction, or a movement of the bank: remittance, returned_payout, repayment or bank.", default: correction}
        payment: {type: string}
        merchant: {type: string}
        buyer: {type: string}
        channel: {type: string}
        case: {type: string}
        amount: {$ref: "#/components/schemas/Amount"}
        currency: {$ref: "#/components/schemas/Currency"}
        fee: {$ref: "#/components/schemas/Amount"}
        reason: {$ref: "#/components/schemas/Reason"}
    PostedAdjustment:
      type: object
      required: [id, type, by, at, request, legs]
      properties:
        <<: *action
        request: {$ref: "#/components/schemas/AdjustmentRequest"}
        legs: {type: array, items: {$ref: "#/components/schemas/Leg"}}
    Amounts:
      type: object
      description: money is the sum of the fields before it. difference is money less the fields after it, and must be 0.
      required: [channels, bank, payouts, exchange, brought_forward, money, buyers, merchants, fees, adjustments, difference]
      properties: &amounts
        channels: {$ref: "#/components/schemas/Amount"}
        bank: {$ref: "#/components/schemas/Amount"}
        payouts: {$ref: "#/components/schemas/Amount"}
        exchange: {$ref: "#/components/schemas/Amount"}
        brought_forward: {$ref: "#/components/schemas/Amount"}
        money: {$ref: "#/components/schemas/Amount"}
        buyers: {$ref: "#/components/schemas/Amount"}
        merchants: {$ref: "#/components/schemas/Amount"}
        fees: {$ref: "#/components/schemas/Amount"}
        adjustments: {$ref: "#/components/schemas/Amount"}
        difference: {$ref: "#/components/schemas/Amount"}
    ReportMovement:
      type: object
      required: [type, count, channels, bank, payouts, exchange, brought_forward, money, buyers, merchants, fees, adjustments, difference]
      properties:
        <<: *amounts
        type: {type: string}
        channel: {type: string}
        count: {type: integer, format: int64}
    Sheet:
      type: object
      required: [currency, opening, movements, closing]
      properties:
        currency: {$ref: "#/components/schemas/Currency"}
        opening: {$ref: "#/components/schemas/Amounts"}
        movements: {type: array, items: {$ref: "#/components/schemas/ReportMovement"}}
        closing: {$ref: "#/components/schemas/Amounts"}
    Holding:
      type: object
      description: accounts must be books plus unbooked.
      required: [currency, accounts, books, unbooked, debts]
      properties:
        currency: {$ref: "#/components/schemas/Currency"}
        accounts: {$ref: "#/components/schemas/Amount"}
        books: {$ref: "#/components/schemas/Amount"}
        unbooked: {$ref: "#/components/schemas/Amount"}
        debts: {$ref: "#/components/schemas/Amount"}
    Report:
      type: object
      required: [day, zone, currencies, balanced, faults, notes, buyers_now, actions]
      properties:
        day: {$ref: "#/components/schemas/Day"}
        zone: {type: string}
        currencies: {type: array, items: {$ref: "#/components/schemas/Sheet"}}
        balanced: {type: boolean}
        checked: {type: boolean, description: The postings could be compared with the accounts.}
        unconfirmed: {type: array, items: {type: string}}
        faults: {type: array, items: {type: string}}
        notes: {type: array, items: {type: string}}
        bank: {type: array, items: {$ref: "#/components/schemas/BankBalance"}}
        receivables: {type: array, items: {$ref: "#/components/schemas/Receivable"}}
        debtors: {type: array, items: {$ref: "#/components/schemas/Debtor"}}
        checked_at: {type: string, format: date-time, description: When all postings and buyers_now were read.}
        buyers_now: {type: array, items: {$ref: "#/components/schemas/Holding"}}
        actions: {type: array, items: {$ref: "#/components/schemas/AuditAction"}}
    ReportEntry:
      type: object
      required: [id, type, at, currency, channels, bank, payouts, exchange, brought_forward, money, buyers, merchants, fees, adjustments, difference]
      properties:
        <<: *amounts
        at: {$ref: "#/components/schemas/Time"}
        currency: {$ref: "#/components/schemas/Currency"}
        fee_version: {type: integer, format: int64}
        id: {type: string}
        type: {type: string}
        channel: {type: string}
        merchant: {type: string}
        buyer: {type: string}
        payment: {type: string}
        order_no: {type: string}
        number: {type: string}
        channel_no: {type: string}
        rate: {type: string}
        by: {type: string}
        reason: {type: string}
    ReportEntries:
      type: object
      required: [entries]
      properties:
        entries: {type: array, items: {$ref: "#/components/schemas/ReportEntry"}}
