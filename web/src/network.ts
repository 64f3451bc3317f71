// Indexes over the topology: children, search, and the items that a trace passes.
import type { Finding, Graph, Hop, Item, Severity, Trace } from "./types";

const KINDS: Record<string, string> = {
  Vpc: "VPC",
  ProviderNetwork: "Provider network",
  VpcNatGateway: "NAT gateway",
  VpcEgressGateway: "Egress gateway",
  OvnEip: "EIP",
  IptablesEIP: "EIP",
  PublicAddress: "Public address",
  TenantVPN: "VPN",
};
const SEVERITIES: Severity[] = ["error", "warning", "note"];

export function kindText(item: Item): string {
  return KINDS[item.kind] ?? item.kind;
}

export function fullName(item: Item): string {
  return item.namespace ? `${item.namespace}/${item.name}` : item.name;
}

/** One step of a trace. `item` is where the topology shows it. */
export interface Step {
  title: string;
  notes: string[];
  item?: Item;
}

export class Network {
  private readonly byName = new Map<string, Item>();
  private readonly byParent = new Map<string, Item[]>();
  private readonly worst = new Map<string, Severity>();
  private readonly searched: Item[];
  private texts?: string[];

  constructor(readonly graph: Graph) {
    this.searched = [...graph.items, ...graph.others];
    for (const item of graph.others) this.byName.set(item.id, item);
    for (const item of graph.items) {
      const names = [
        `${item.kind} ${fullName(item)}`,
        ...(item.pods ?? []).map((p) => `Pod ${item.namespace}/${p.name}`),
      ];
      for (const name of names) if (!this.byName.has(name)) this.byName.set(name, item);
      this.byName.set(item.id, item);
      const siblings = this.byParent.get(item.parent ?? "");
      if (siblings) siblings.push(item);
      else this.byParent.set(item.parent ?? "", [item]);
    }
    for (const item of graph.items) {
      for (const { severity } of this.findings(item)) {
        for (const { id } of this.lineage(item)) {
          this.worst.set(id, SEVERITIES.find((one) => one === severity || one === this.worst.get(id)) ?? severity);
        }
      }
    }
  }

  /** Finds an item by its id, or by `Kind key` of the object or of one of its pods. */
  find(name: string | undefined): Item | undefined {
    return this.byName.get(name ?? "");
  }

  children(id: string): Item[] {
    return this.byParent.get(id) ?? [];
  }

  /** Returns the workloads that a Service or a NetworkPolicy selects. */
  selectedBy(item: Item | undefined): Item[] {
    return (item?.selects ?? []).flatMap((id) => this.find(id) ?? []);
  }

  /** Returns the Services and NetworkPolicies that select a workload. */
  selecting(item: Item): Item[] {
    return this.graph.others.filter((other) => other.selects?.includes(item.id));
  }

  /** Returns an item, its parent, and so on. */
  lineage(item: Item | undefined): Item[] {
    return item ? [item, ...this.lineage(this.find(item.parent))] : [];
  }

  findings(item: Item): Finding[] {
    return (item.findings ?? []).flatMap((number) => this.graph.findings[number] ?? []);
  }

  /** Returns the worst severity of the findings about an item or anything in it. Notes need no attention. */
  severity(item: Item): Severity | undefined {
    const found = this.worst.get(item.id);
    return found === "note" ? undefined : found;
  }

  /** Returns the items whose kind, name, addresses, pods or nodes contain every word. */
  search(text: string): Item[] {
    const words = text.toLowerCase().split(/\s+/);
    const texts = (this.texts ??= this.searched.map((item) => {
      const pods = (item.pods ?? []).flatMap((pod) => [pod.name, pod.node, ...pod.addresses]);
      return [item.kind, kindText(item), fullName(item), item.summary, ...pods].join(" ").toLowerCase();
    }));
    return this.searched.filter((_, at) => words.every((word) => texts[at]?.includes(word)));
  }

  /** Returns the steps that the packet takes. The destination is among them only if the packet gets there. */
  steps(trace: Trace): Step[] {
    const end = (title: string, pod: string): Step => ({ title, notes: [], item: this.find(`Pod ${pod}`) });
    const hops = trace.hops.map((hop) => ({ title: hopText(hop), notes: hop.notes, item: this.find(hopName(hop)) }));
    const arrival = trace.verdict === "delivered" ? [end(trace.receiver || trace.target, trace.receiver)] : [];
    return [end(trace.source, trace.sender), ...hops, ...arrival];
  }
}

function hopName(hop: Hop): string {
  return `${hop.kind.charAt(0).toUpperCase()}${hop.kind.slice(1)} ${hop.name}`;
}

function hopText(hop: Hop): string {
  return hop.kind === "vpc" ? `Router of VPC ${hop.name}` : hopName(hop);
}
