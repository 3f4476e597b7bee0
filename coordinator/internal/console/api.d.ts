// Generated from the control API's routes by go generate. Do not edit.

interface ActivityPoint {
  at: number;
  per_second: number;
  success: number;
  p50_ms: number;
  p99_ms: number;
  failure: number;
  unknown?: boolean;
}

interface AdminAccount {
  id: string;
  amount?: string;
  currency?: string;
}

interface AdminBranch {
  id: string;
  op: string;
  url: string;
  status: string;
  attempts: number;
  fails: number;
  next_at?: number;
  last_error?: string;
  replaced_url?: string;
  payload?: string;
}

interface AdminList {
  transactions: Array<AdminTransaction> | null;
  next_cursor: string;
  searched?: boolean;
  warnings?: Array<string> | null;
}

interface AdminMemberStatus {
  id: string;
  grpc: string;
  http: string;
  admin: string;
  shard?: number;
  publishes_held_slots?: boolean;
  record_format?: number;
  witnesses_databases?: boolean;
  enrols_processes?: boolean;
  slots: number;
}

interface AdminMoment {
  at: number;
  what: string;
  branch?: string;
  op?: string;
  attempt?: number;
  took_ms?: number;
  took_us?: number;
  outcome?: string;
  text?: string;
}

interface AdminStatus {
  ready: boolean;
  members: Array<AdminMemberStatus> | null;
  slots_without_holder: number;
  warnings?: Array<string> | null;
}

interface AdminTransaction {
  gid: string;
  mode: string;
  status: string;
  phase: string;
  slot: number;
  epoch: number;
  begun_at: number;
  updated_at: number;
  decided_at?: number;
  finished_at?: number;
  next_at?: number;
  reason?: string;
  fails: number;
  branches?: Array<AdminBranch> | null;
  timeline?: Array<AdminMoment> | null;
  next?: string;
  bodies: boolean;
  caller?: string;
  tenant?: string;
  region?: string;
  labels?: Record<string, string> | null;
  accounts?: Array<AdminAccount> | null;
  warnings?: Array<string> | null;
  set_aside?: boolean;
}

interface AdminclientCoordinator {
  member: string;
  version: string;
  offset_ms: number;
  rtt_ms: number;
}

interface AdminclientRegionStatus {
  region: string;
  index: number;
  open: number;
  unpublished: number;
  unacknowledged: Record<string, number> | null;
  unpublishable?: Record<string, string> | null;
  origins: Array<ReplicaOriginStatus> | null;
  not_kept?: string;
  member: string;
  deployment?: string;
  failing?: Record<string, string> | null;
  degraded?: Record<string, string> | null;
  failing_ms?: Record<string, number> | null;
  failures?: Array<HealthComponent> | null;
  connections?: Array<HealthConnection> | null;
  up_ms?: number;
  slow_journal?: string;
  bound_lifted_ms?: number;
  version: string;
  now_ms: number;
  reads_record_format?: number;
  keep_finished_ms?: number;
  keep_outcomes_ms?: number;
  slots: Record<string, number> | null;
  held: number;
  arbiter_ms: number;
  arbiter_percent: number;
  arbiter_full?: boolean;
  wants_survival?: boolean;
  arbiter_restored?: boolean;
  paths?: Array<PathsPath> | null;
  applied: number;
  apply_lag: number;
  apply_stuck?: string;
  stuck?: EngineStuckSummary;
  lagging?: string;
  incomplete?: Array<PlaceAccountProblem> | null;
  unsettled?: number;
  unadopted?: Array<number> | null;
  unadopted_by?: string;
  returning?: number;
  store_empty?: boolean;
  task_success_ms?: Record<string, number> | null;
  diverged?: Array<PlaceDiverged> | null;
}

interface ApiAbandonRequest {
  from: string;
  confirm_region: string;
  why: string;
  dry_run?: boolean;
  require_posted?: boolean;
}

interface ApiAbandoned {
  slots: number;
  loss?: ApiLoss;
  cases?: Array<string> | null;
}

interface ApiAction {
  kind: string;
  region?: string;
  from?: string;
  to?: string;
  slots?: string;
  participant?: string;
  endpoint?: string;
  id?: string;
  decision?: string;
  note?: string;
}

interface ApiActivity {
  transactions: Array<ActivityPoint> | null;
  participants: Record<string, Array<ActivityPoint> | null> | null;
  missing?: Array<string> | null;
  regions?: Record<string, Array<ActivityPoint> | null> | null;
  moves?: Array<ApiSlotMove> | null;
  moves_error?: string;
}

interface ApiApproval {
  who: string;
  plan: string;
  evidence: string;
  at: number;
  subject?: string;
}

interface ApiAtRisk {
  policy: string;
  cap?: number;
  complete?: boolean;
  slots: number;
  refuses: string;
  differing?: Array<string> | null;
}

interface ApiAtRiskRequest {
  from: string;
  at_risk: string;
  cap?: number;
  reason: string;
  confirm_region?: string;
  approve?: boolean;
  dry_run?: boolean;
}

interface ApiAutomationRequest {
  on: boolean;
  why?: string;
  dry_run?: boolean;
}

interface ApiBulkItem {
  gid: string;
  status?: string;
  error?: string;
  warning?: string;
}

interface ApiBulkResult {
  items: Array<ApiBulkItem> | null;
  failed: number;
}

interface ApiCaseList {
  cases: Array<DayendFinding> | null;
  more: boolean;
  warning?: string;
}

interface ApiCheck {
  name: string;
  ok: boolean;
  waived?: boolean;
  text: string;
  warning?: boolean;
  list?: boolean;
  action?: ApiAction;
}

interface ApiChooseTopicRequest {
  topic: string;
  from: string;
  why?: string;
  dry_run?: boolean;
}

interface ApiChosenTopic {
  was_shared: boolean;
  subscribers: Record<string, number> | null;
}

interface ApiClientOutcomes {
  requests: number;
  failed: number;
  failing: boolean;
}

interface ApiDecideRequest {
  id: string;
  decision: string;
  alike?: boolean;
  reason: string;
  dry_run?: boolean;
}

interface ApiDecided {
  finding: ReconcileFinding;
  description: string;
  done: number;
  tried: number;
}

interface ApiDivergences {
  transactions: Array<ApiDivergent> | null;
  unheard?: Array<string> | null;
}

interface ApiDivergent {
  gid: string;
  slot: number;
  origin: string;
  theirs: string;
  ours: string;
  owner: string;
  legs?: Array<ApiLeg> | null;
  unsaid?: Array<string> | null;
  waits?: string;
  book?: Array<string> | null;
  action?: ApiAction;
}

interface ApiDrainRequest {
  region: string;
  to?: string;
  keep_out?: boolean;
  why?: string;
  dry_run?: boolean;
}

interface ApiDriftLoop {
  over: string;
  covered_ms: number;
  expected_ms: number;
}

interface ApiDriftPass {
  participant: string;
  running: boolean;
  compared: number;
  total: number;
  covered_ms: number;
  expected_ms: number;
  period_ms: number;
  overdue: boolean;
}

interface ApiDriftStatus {
  finished_ms: number;
  survivors_finished_ms?: number;
  behind_ms?: number;
  verified_ms: number;
  unverified?: string;
  held_back?: boolean;
  excluded?: Array<string> | null;
  loops?: Array<ApiDriftLoop> | null;
  scanner?: string;
  repairs?: boolean;
  paused?: boolean;
  problem?: string;
  without?: string;
  left_out?: string;
  unreadable?: string;
  unreadable_allowed?: boolean;
  interval_ms?: number;
  capped?: boolean;
  open: number;
  quarantined: number;
  passes?: Array<ApiDriftPass> | null;
}

interface ApiExposure {
  views: Record<string, ApiRegionExposure> | null;
  tries: Record<string, Array<ApiOpenBranch> | null> | null;
  unasked?: Array<string> | null;
  unfenced?: Array<string> | null;
  placements?: Array<string> | null;
  decisions: number;
  slots: number;
}

interface ApiFailoverPlan {
  plan: FailoverPlan;
  hash: string;
  exposure: ApiExposure;
  refuses?: string;
  unserved?: Array<number> | null;
  stranded?: Array<number> | null;
  will_block?: Array<PlaceAccountProblem> | null;
  findings_unknown?: string;
  complete?: boolean;
  ends_protection?: string;
  policy: ApiPolicy;
  approvals?: Array<ApiApproval> | null;
}

interface ApiFailoverRequest {
  from: string;
  to: string;
  slots?: string;
  fenced_by?: string;
  may_spend?: boolean;
  at_risk: string;
  cap?: number;
  although_it_answers?: boolean;
  although_unsettled?: boolean;
  scan_ms?: number;
  why?: string;
}

interface ApiFinding {
  id: string;
  class: string;
  region: string;
  gid?: string;
  branch?: string;
  participant?: string;
  account?: string;
  slot: number;
  text: string;
  repair?: string;
  facts?: string;
  evidence?: unknown;
  comparison?: ReconcileComparison;
  differences?: Array<RowdiffDifference> | null;
  status: string;
  found: number;
  repaired?: number;
  outcome?: string;
  refused?: number;
  failed?: number;
  unproven?: boolean;
  blocked_by?: string;
  history_table?: string;
  decision?: ReconcileDecision;
  rest?: string;
  of?: ReconcileSpan;
  options?: Array<string> | null;
}

interface ApiHistory {
  runs: Array<FailoverRun> | null;
  audit: Array<ConductEntry> | null;
  problem?: string;
}

interface ApiInfo {
  version: string;
  region: string;
  regions: Array<string> | null;
  read_only_console: boolean;
  reconciliation: boolean;
}

interface ApiIssue {
  summary: string;
  effect?: string;
  runbook: string;
  action: ApiAction;
  critical: boolean;
  part?: ApiPart;
  caused_by?: string;
  failing_ms?: number;
  clients?: string;
  reason?: string;
  shared?: boolean;
  planned?: boolean;
}

interface ApiLeg {
  branch: string;
  account: string;
  amount: number;
  currency: string;
  debit: boolean;
}

interface ApiLoss {
  from_ms: number;
  until_ms: number;
  slots: string;
  caught_up?: boolean;
}

interface ApiMovePlan {
  plan: FailoverPlan;
  hash: string;
  checks: Array<ApiCheck> | null;
  passed: boolean;
}

interface ApiMoveRequest {
  kind: string;
  from: string;
  to: string;
  slots?: string;
  batch?: number;
  deadline_ms?: number;
  pause_ms?: number;
  hold_ms?: number;
  max_lag_ms?: number;
  waive?: Array<string> | null;
  why?: string;
}

interface ApiOpenBranch {
  participant: string;
  gid: string;
  branch: string;
  global: boolean;
  state: string;
  account: string;
  amount: number;
  currency: string;
  debit: boolean;
}

interface ApiOrder {
  effect: string;
}

interface ApiOutcome {
  ok: boolean;
  problem?: string;
  next: ApiAction;
}

interface ApiPart {
  kind: string;
  region?: string;
  from?: string;
  name?: string;
}

interface ApiParticipant {
  name: string;
  endpoints: Record<string, string> | null;
  former?: Array<string> | null;
  account_field?: string;
  placement?: string;
  pins?: Record<string, Array<number> | null> | null;
  can?: RegistryCapabilities;
  format?: number;
  compacts?: boolean;
  replaces_rows?: boolean;
  tenants?: Array<string> | null;
  effective_placement: string;
}

interface ApiParticipantRequest {
  name: string;
  endpoints?: Record<string, string> | null;
  account_field?: string;
  placement?: string;
  databases?: number;
  tenants?: Array<string> | null;
  force?: boolean;
  dry_run?: boolean;
  upgrade_format?: boolean;
}

interface ApiPolicy {
  require_approval: boolean;
  mfa_within_ms: number;
}

interface ApiProblem {
  code: string;
  error: string;
  field?: string;
  action?: ApiAction;
  result?: unknown;
}

interface ApiProgress {
  run: FailoverRun;
  steps: Array<ConductEntry> | null;
}

interface ApiRecoverRequest {
  region: string;
  reason: string;
  disks_lost?: boolean;
  confirm_region?: string;
  no_failback?: boolean;
  exclude_participant?: Array<string> | null;
  wait_ms?: number;
}

interface ApiRecoveryReport {
  region: string;
  who: string;
  status: string;
  step: number;
  steps: number;
  updated_ms: number;
  lines: Array<string> | null;
  loss?: string;
  problem?: string;
  next?: ApiAction;
}

interface ApiRegion {
  region: string;
  state: string;
  error?: string;
  slots: Record<string, number> | null;
  forced?: number;
  lost?: number;
  status?: AdminclientRegionStatus;
  blocked?: Array<PlaceAccountProblem> | null;
  blocked_error?: string;
  coordinators?: Array<AdminclientCoordinator> | null;
  waiting?: Array<PlaceAccountProblem> | null;
  retention?: ApiRetentionStatus;
  components?: Array<HealthComponent> | null;
  at_risk?: Array<ApiAtRisk> | null;
  away?: number;
  refused?: Array<WitnessRefused> | null;
  clients?: ApiClientOutcomes;
  rejects?: boolean;
  maintenance?: boolean;
}

interface ApiRegionExposure {
  error?: string;
  heard_ms: number;
  open: number;
  unpublished: number;
  unapplied: number;
}

interface ApiRegionQuery {
  region?: string;
}

interface ApiRegistration {
  participant: RegistryParticipant;
  missing_endpoints?: Array<string> | null;
}

interface ApiRepairRequest {
  ids?: Array<string> | null;
  pause_ms?: number;
  reason?: string;
}

interface ApiResolveRequest {
  gids: Array<string> | null;
  decision: string;
  reason: string;
  dry_run?: boolean;
  unverified?: boolean;
}

interface ApiRetentionStatus {
  before_ms?: number;
  paused?: string;
}

interface ApiRetryRequest {
  gids: Array<string> | null;
}

interface ApiReturnRequest {
  region: string;
  why?: string;
  dry_run?: boolean;
}

interface ApiScan {
  findings: Array<ReconcileFinding> | null;
  chains: number;
  chains_moving: number;
  slots: number;
  transactions: number;
  branches: number;
  books: number;
  accounts?: number;
  published: number;
  open: number;
  bytes: number;
  skipped?: Array<string> | null;
  unread?: Array<string> | null;
  partial?: Array<string> | null;
  left_out?: Array<string> | null;
  passed_over?: Array<string> | null;
  behind?: boolean;
  whole?: boolean;
  ended?: Array<ReconcileFinding> | null;
}

interface ApiScanRequest {
  since_ms?: number;
  settle_ms?: number;
  stale_after_ms?: number;
  without?: Array<string> | null;
  reason?: string;
  exclude_participant?: Array<string> | null;
  incremental?: boolean;
}

interface ApiSettleCaseRequest {
  id: string;
  reason: string;
  action?: string;
}

interface ApiSettleRequest {
  reason: string;
  gids?: Array<string> | null;
  dry_run?: boolean;
  wait_ms?: number;
}

interface ApiSettlement {
  transactions: Array<SettlementResult> | null;
  dry_run: boolean;
}

interface ApiSlotMove {
  kind: string;
  from: string;
  to: string;
  begun: number;
  ended: number;
}

interface ApiStartFailover {
  from: string;
  to: string;
  slots?: string;
  fenced_by?: string;
  may_spend?: boolean;
  at_risk: string;
  cap?: number;
  although_it_answers?: boolean;
  although_unsettled?: boolean;
  scan_ms?: number;
  why?: string;
  plan: string;
  confirm_region: string;
}

interface ApiStartMove {
  kind: string;
  from: string;
  to: string;
  slots?: string;
  batch?: number;
  deadline_ms?: number;
  pause_ms?: number;
  hold_ms?: number;
  max_lag_ms?: number;
  waive?: Array<string> | null;
  why?: string;
  plan?: string;
}

interface ApiStarted {
  operation: string;
}

interface ApiStatus {
  verdict?: ApiVerdict;
  regions: Array<ApiRegion> | null;
  owners: Array<string> | null;
  operation?: FailoverRun;
  drift: ApiDriftStatus;
  arbiter?: Array<HealthComponent> | null;
  arbiter_unread?: boolean;
  survival?: ApiSurvival;
  issues: Array<ApiIssue> | null;
}

interface ApiStatusChange {
  why?: string;
  leave?: boolean;
}

interface ApiSurvival {
  survives: boolean;
  why?: string;
  partly?: boolean;
  regions?: Record<string, string> | null;
  problems?: Array<string> | null;
  pinned?: Array<string> | null;
  regional_topics?: Array<TopicsRegionalTopic> | null;
  automation_off?: boolean;
  drains?: Record<string, SurvivalDrained> | null;
  leaving?: Array<string> | null;
}

interface ApiUnstopRequest {
  region: string;
  origin: string;
  slot: number;
  why: string;
  dry_run?: boolean;
}

interface ApiUnstopped {
  description: string;
  applied: number;
  was_stopped: boolean;
}

interface ApiVerdict {
  level: string;
  headline: string;
  serving: Array<string> | null;
  unserved_slots: number;
  traffic: string;
  requests: number;
  failed: number;
  uncounted?: Array<string> | null;
  protection: string;
  survives: boolean;
  advice: string;
  action?: ApiAction;
}

interface ApiWaiveHoldsRequest {
  from: string;
  confirm_region: string;
  why: string;
  dry_run?: boolean;
}

interface ApiWaivedHolds {
  slots: number;
}

interface ConductEntry {
  at: string;
  who: string;
  act: string;
  text?: string;
  op?: string;
  prev: string;
  hash: string;
}

interface DayendCandidate {
  case?: string;
  key: string;
  amount: number;
  currency: string;
  at_ms: number;
  file?: string;
  line?: number;
  raw?: string;
}

interface DayendFinding {
  id: string;
  channel: string;
  kind: string;
  day: string;
  class: string;
  status: string;
  key?: string;
  text: string;
  ours?: DayendRow;
  theirs?: DayendRow;
  file?: string;
  part?: number;
  line?: number;
  raw?: string;
  merchant?: string;
  order_no?: string;
  candidates?: Array<DayendCandidate> | null;
  correction?: number;
  outcome?: string;
  who?: string;
  attempts?: number;
  found_ms: number;
  ended_ms?: number;
}

interface DayendRow {
  Key: string;
  Amount: number;
  Currency: string;
  State: number;
  Outgoing?: boolean;
  AtMS: number;
  Line: number;
  Offset: number;
  Part: number;
  Day?: string;
  Count?: number;
}

interface EngineStuckSummary {
  count: number;
  oldest?: Array<EngineStuckTransaction> | null;
  unsettled_since_ms?: number;
  slots?: number;
  finished_to_ms?: number;
}

interface EngineStuckTransaction {
  gid: string;
  phase: string;
  stopped?: boolean;
  begun_ms: number;
  half_posted?: boolean;
  set_aside?: boolean;
  branch?: string;
  op?: string;
  fails: number;
  error?: string;
}

interface FailoverBatch {
  slots: Array<number> | null;
  frozen: number;
  given: number;
  served: number;
  adopted?: number;
}

interface FailoverLoss {
  evidence: string;
  risk: SlotRisk;
  epochs: Array<number> | null;
  on_switch?: string;
  replicated_ms?: number;
  exposure: string;
}

interface FailoverPlan {
  id: string;
  kind: string;
  from: string;
  to: string;
  slots: Array<number> | null;
  batch: number;
  deadline_ms: number;
  pause_ms: number;
  hold_ms?: number;
  max_lag_ms?: number;
  trial_batch?: number;
  loss?: FailoverLoss;
  who: string;
  why: string;
}

interface FailoverRun {
  plan: FailoverPlan;
  status: string;
  back?: boolean;
  next: number;
  attempts: number;
  batches?: Array<FailoverBatch> | null;
  failure?: string;
  leave?: boolean;
  begun: number;
  ended?: number;
  rest_until?: number;
  started?: number;
  given?: number;
}

interface HealthComponent {
  kind: string;
  region?: string;
  name?: string;
  up: boolean;
  cause?: string;
  reason?: string;
  store?: string;
  unchecked?: boolean;
  overloaded?: boolean;
  degraded?: boolean;
  fence_ahead?: boolean;
  confined?: string;
  failing_ms?: number;
  effect?: string;
  runbook?: string;
  alert?: string;
  critical?: boolean;
}

interface HealthConnection {
  kind: string;
  region?: string;
  name?: string;
  error?: string;
  took_ms?: number;
  for_ms: number;
}

interface PathsPath {
  kind: string;
  entry: string;
  home: string;
  participant?: string;
  succeeded: number;
  failed: number;
  waiting?: number;
  first_failure_ms?: number;
  last_failure_ms?: number;
  error?: string;
  probe_error?: string;
  failing_ms?: number;
}

interface PlaceAccountProblem {
  region: string;
  participant: string;
  account: string;
  slot: number;
  cause: string;
}

interface PlaceDiverged {
  slot: number;
  gid: string;
  why: string;
}

interface ProtocolEffect {
  account: string;
  amount: number;
  currency: string;
  debit: boolean;
}

interface ReconcileComparison {
  actual: unknown;
  expected: unknown;
  source: string;
}

interface ReconcileDecision {
  what: string;
  reason: string;
  who: string;
  at: number;
}

interface ReconcileFinding {
  id: string;
  class: string;
  region: string;
  gid?: string;
  branch?: string;
  participant?: string;
  account?: string;
  slot: number;
  text: string;
  repair?: string;
  facts?: string;
  evidence?: unknown;
  comparison?: ReconcileComparison;
  differences?: Array<RowdiffDifference> | null;
  status: string;
  found: number;
  repaired?: number;
  outcome?: string;
  refused?: number;
  failed?: number;
  unproven?: boolean;
  blocked_by?: string;
  history_table?: string;
  decision?: ReconcileDecision;
  rest?: string;
  of?: ReconcileSpan;
}

interface ReconcileSpan {
  from: number;
  to: number;
}

interface RegistryCapabilities {
  fenced: boolean;
  batch: boolean;
  apply: boolean;
  movable: boolean;
  tries?: boolean;
  settle?: boolean;
  hold?: boolean;
  databases?: number;
  format?: number;
  history?: boolean;
  replace_rows?: boolean;
  replay?: boolean;
  plans?: boolean;
}

interface RegistryParticipant {
  name: string;
  endpoints: Record<string, string> | null;
  former?: Array<string> | null;
  account_field?: string;
  placement?: string;
  pins?: Record<string, Array<number> | null> | null;
  can?: RegistryCapabilities;
  format?: number;
  compacts?: boolean;
  replaces_rows?: boolean;
  tenants?: Array<string> | null;
}

interface ReplicaOriginStatus {
  region: string;
  index: number;
  heard_ms: number;
  kafka_error?: string;
  foreign_messages?: number;
  reads_journal?: boolean;
  lag_events: number;
  lag_ms: number;
  open: number;
  unpublished: number;
  stopped?: Array<ReplicaSlotStop> | null;
  waiting: number;
  slots?: Array<ReplicaSlotStatus> | null;
}

interface ReplicaSlotStatus {
  slot: number;
  applied: number;
  head: number;
  lag_ms: number;
  waiting?: boolean;
}

interface ReplicaSlotStop {
  slot: number;
  applied: number;
  reason: string;
  missing?: boolean;
}

interface RowdiffDifference {
  field: string;
  actual: string;
  expected: string;
}

interface SettlementPosting {
  branch: string;
  participant: string;
  region: string;
  found: string;
  effects?: Array<ProtocolEffect> | null;
}

interface SettlementResult {
  gid: string;
  postings: Array<SettlementPosting> | null;
  overrule?: string | null;
  error?: string;
  manual?: boolean;
}

interface SlotRisk {
  policy: string;
  cap?: number;
  complete?: boolean;
}

interface SurvivalDrained {
  keep_out?: boolean;
  who?: string;
  why?: string;
}

interface TopicsRegionalTopic {
  name: string;
  subscribers?: Record<string, number> | null;
  awaits?: Record<string, string> | null;
}

interface WitnessRefused {
  region: string;
  member: string;
  address: string;
  cause: string;
  moved?: boolean;
  cluster: number;
  clusters: number;
}
