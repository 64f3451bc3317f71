// The JSON of the server's routes. The Python types of the same names are in ovnbridge/console/.

export interface Session {
  user: string;
  namespaces: string[] | null;
  live: boolean;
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
}

export interface Graph {
  items: Item[];
  links: { source: string; target: string; label: string }[];
  findings: Finding[];
}

export interface Endpoint {
  address: string;
  port: number;
  namespace: string;
  pod: string;
  workload_kind: string;
  workload: string;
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
  policies: { kind: string; namespace: string; name: string; rule: string }[];
  explanation: string;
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
  gaps: { start: string; end: string | null }[];
}

export interface Table {
  rows: { flow: Flow; first: string }[];
  edges: Edge[];
  more_edges: number;
  counts: Record<Verdict, number>;
  nodes: NodeRecords[];
  omitted: number;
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

export interface Outcome {
  flows: Change[];
  pairs: Change[];
  checked: number;
  complete: boolean;
  warnings: string[];
}
