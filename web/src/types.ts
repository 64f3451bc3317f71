// The JSON of the server's routes. The Python types of the same names are in ovnbridge/console/.

export interface Session {
  user: string;
  namespaces: string[] | null;
  live: boolean;
  exported: boolean;
}

export type Severity = "error" | "warning" | "note";

export interface Finding {
  check: string;
  severity: Severity;
  objects: string[];
  message: string;
  action: string;
}

export interface Count {
  good: number;
  total: number;
  bad: string[];
}

export interface Status {
  well: boolean;
  parts: Record<string, Count>;
  nodes: Count;
  chassis: Count;
  probes: Count;
  pods: Count;
  daemons: { part: string; pod: string; node: string; problem: string }[];
  warnings: { time: string; about: string; text: string }[];
}

export interface SubnetUse {
  name: string;
  cidr: string;
  network: string;
  used: number;
  free: string | null;
}

export interface Overview {
  taken: string;
  status: Status | null;
  findings: Finding[];
  subnets: SubnetUse[];
  pods: number;
  limits: string[];
}

export interface Exit {
  name: string;
  sent: number;
  received: number;
  packets: number;
  refused: number;
}

export interface NetworkUsage {
  vpc: string;
  network: string;
  exits: Record<string, Exit>;
  fullest: number | null;
  limits_reached: string[];
}

export interface Usage {
  networks: NetworkUsage[];
  unread_nodes: number;
}

export interface Item {
  id: string;
  kind: string;
  name: string;
  namespace?: string;
  parent?: string;
  summary?: string;
  details?: [string, string][];
  pods?: { name: string; addresses: string[]; node: string }[];
  findings?: number[];
  selects?: string[];
}

export interface Graph {
  items: Item[];
  links: { source: string; target: string; label: string }[];
  findings: Finding[];
  others: Item[];
  warnings: string[];
}

export interface Endpoint {
  address: string;
  port: number;
  namespace: string;
  pod: string;
  vpn_peer?: string;
  workload_kind: string;
  workload: string;
  subnet: string;
  labels: Record<string, string>;
  services: string[];
  eip: string;
}

export interface Policy {
  kind: string;
  namespace: string;
  name: string;
  rule: string;
}

export type Verdict = "dropped" | "would-drop" | "allowed";

export interface Flow {
  time: string;
  node: string;
  vpc: string;
  source: Endpoint;
  destination: Endpoint;
  protocol: string;
  direction: "ingress" | "egress";
  verdict: Verdict;
  packets: number;
  policies: Policy[];
  explanation: string;
  traffic: "application" | "probe" | "check";
  handshake: "new" | "unanswered" | "midstream";
}

export interface Edge {
  source: string;
  target: string;
  verdict: Verdict;
  ports: string[];
  packets: number;
}

export interface NodeRecords {
  node: string;
  state: string;
  reason: string;
  since: string | null;
  lost: number;
  gaps: { start: string; end: string | null; reason: string }[];
  more_gaps: number;
}

export interface Covered {
  since: string | null;
  until: string | null;
  drops_since: string | null;
  nodes: number;
  missing: string[];
}

/** An answer that rests on flow records. */
export interface Recorded {
  covered: Covered;
  nodes: NodeRecords[];
}

export interface Row {
  flow: Flow;
  first: string;
  egress: Policy[];
  latest: { time: string; source_port: number; packets: number };
  group: Group | null;
}

export interface Group {
  side: "source" | "destination";
  count: number;
  busiest: { address: string; packets: number; last: string }[];
}

export interface Axis {
  start: string | null;
  step: number;
  counts: Record<Verdict, number[]>;
}

/** The values that each filter offers. */
export type Choices = Record<string, string[] | undefined>;

export interface Suggested extends Recorded {
  manifest: string;
  policies: string[];
  warnings: string[];
  urgent: number;
}

export interface Table extends Recorded {
  rows: Row[];
  edges: Edge[];
  more_edges: number;
  counts: Record<Verdict, number>;
  step: number;
  warnings: string[];
}

export interface Hop {
  kind: "subnet" | "vpc" | "node" | "physical network" | "VpcNatGateway" | "VpcEgressGateway";
  name: string;
  notes: string[];
}

export interface Trace {
  source: string;
  target: string;
  port: string;
  verdict: "delivered" | "dropped" | "unanswered";
  text: string;
  hops: Hop[];
  sender: string;
  receiver: string;
  notes: string[];
  command: string;
}

export interface Change {
  source: string;
  target: string;
  port: string;
  opens: boolean;
  packets: number;
}

export interface Outcome extends Recorded {
  flows: Change[];
  pairs: Change[];
  checked: number;
  complete: boolean;
  warnings: string[];
}
