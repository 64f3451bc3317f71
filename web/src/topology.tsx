// The topology: VPCs, provider networks and gateways as boxes, with their subnets, EIPs and workloads inside.
import { useMemo } from "preact/hooks";
import { useAnswer } from "./api";
import { Diagrams } from "./diagram";
import { fullName, kindText, Network, type Step } from "./network";
import { Details, Results, TracePanel } from "./panels";
import { counted, Heading, Notice, Progress, shell } from "./parts";
import { amend, href, type Query } from "./route";
import type { Graph, Item, Session, Trace } from "./types";
import { Viewport } from "./viewport";

/** With more subnets than this, a subnet shows only the workloads that are selected, traced or have a finding. */
const FEW_SUBNETS = 24;
const CHIPS = 8;
/** Up to this many subnets of a VPC share one row. */
const ONE_ROW = 3;
const SMALLEST_FIT = 0.75;

/** What the boxes need to know besides their own item. */
interface Scene {
  network: Network;
  query: Query;
  selected?: Item;
  steps: Step[];
  stopped: boolean;
  /** The items that are shown even in a folded subnet. */
  pinned: Set<Item | undefined>;
  chips: number;
}

export function TopologyView({ query, session }: { query: Query; session: Session }) {
  const answer = useAnswer<Graph>("topology", { seconds: session.live ? 10 : 0 });
  const network = useMemo(() => answer.value && new Network(answer.value), [answer.value]);
  const body = traceQuestion(query);
  const trace = useAnswer<Trace>(body ? "trace" : null, { body });
  const selected = network?.find(query.select);
  const steps = network && trace.value ? network.steps(trace.value) : [];
  const anchor = selected ?? steps.findLast((step) => step.item)?.item;
  return (
    <div class="page wide">
      <Heading title="Topology" command={trace.value?.command ?? command(selected)}>
        <input
          type="search"
          data-search
          placeholder="Search names, addresses, policies"
          aria-label="Search the topology"
          value={query.search ?? ""}
          onInput={(event) => amend("topology", { search: event.currentTarget.value })}
        />
        <a class="button" href={href("topology", { trace: "new" })}>
          Trace a connection
        </a>
      </Heading>
      <Progress answer={answer} doing="Reading the cluster" />
      {answer.value?.warnings.map((text) => (
        <Notice tone="warning">{text}</Notice>
      ))}
      {network && (
        <div class="split">
          {query.search ? (
            <Results network={network} text={query.search} />
          ) : body || query.trace ? (
            <TracePanel query={query} answer={trace} steps={steps} />
          ) : (
            query.select && <Details network={network} name={query.select} />
          )}
          <Viewport
            class={steps.length ? "tracing" : ""}
            label="Topology"
            smallestFit={SMALLEST_FIT}
            anchor={anchor?.id}
          >
            <Canvas
              network={network}
              query={query}
              selected={anchor}
              steps={steps}
              stopped={trace.value?.verdict !== "delivered"}
              pinned={
                new Set([
                  selected,
                  network.find(`Pod ${trace.value?.receiver}`),
                  ...network.selectedBy(selected).slice(0, CHIPS * 3),
                  ...steps.map((one) => one.item),
                ])
              }
              chips={network.graph.items.filter(isSubnet).length > FEW_SUBNETS ? 0 : CHIPS}
            />
          </Viewport>
        </div>
      )}
    </div>
  );
}

function traceQuestion(query: Query): string | undefined {
  const { from: source, to: target, port, vpc } = query;
  const workloads = { source_workload: query["from-workload"], target_workload: query["to-workload"] };
  const question = { source, target, port, vpc, family: Number(query.family ?? 0), ...workloads };
  return source && target && port ? JSON.stringify(question) : undefined;
}

function command(item: Item | undefined): string {
  if (!item || item.kind === "Networks") return "kubectl get vpc,subnet,provider-networks,ovn-eips";
  const pod = item.pods?.[0];
  const words = pod ? ["pod", `${item.namespace}/${pod.name}`] : [item.kind.toLowerCase(), fullName(item)];
  return shell("kubectl", "ko", "explain", ...words);
}

function isSubnet(item: Item): boolean {
  return item.kind === "Subnet";
}

/** A subnet with many workloads gets twice the room, if it has few neighbours. */
function isWide(item: Item, { network, chips }: Scene): boolean {
  const neighbours = network.children(item.parent ?? "").filter(isSubnet);
  return isSubnet(item) && chips > 0 && neighbours.length <= ONE_ROW && network.children(item.id).length > CHIPS;
}

function Canvas(scene: Scene) {
  const roots = scene.network.children("");
  if (!roots.length) return <p class="empty">There are no networks to show.</p>;
  const boxes = roots.map((item) => ({ id: item.id, content: <Group item={item} scene={scene} /> }));
  return <Diagrams boxes={boxes} arrows={scene.network.graph.links} direction="TB" />;
}

/** A root or a subnet, with everything in it. */
function Group({ item, scene }: { item: Item; scene: Scene }) {
  const children = scene.network.children(item.id);
  const subnets = children.filter(isSubnet);
  const others = children.filter((child) => !isSubnet(child));
  const urgent = others.filter((child) => scene.network.severity(child)).slice(0, 3);
  const chips = isWide(item, scene) ? 2 * scene.chips : scene.chips;
  const shown = others.filter((child, at) => at < chips || scene.pinned.has(child) || urgent.includes(child));
  const pods = others.reduce((sum, child) => sum + (child.pods?.length ?? 0), 0);
  const columns =
    subnets.length > ONE_ROW
      ? `repeat(${Math.min(4, Math.ceil(Math.sqrt(subnets.length)))}, 228px)`
      : subnets.map((subnet) => (isWide(subnet, scene) ? "440px" : "228px")).join(" ");
  return (
    <div class={`group ${isSubnet(item) ? "subnet" : "root"} ${item.kind} ${marks(item, scene)}`}>
      <a class={`title ${item === scene.selected ? "anchor" : ""}`} href={href("topology", { select: item.id })}>
        {!isSubnet(item) && <span class="kind">{kindText(item)}</span>}
        <strong>{fullName(item)}</strong>
        <Marks item={item} scene={scene} />
        <small class="address">{[item.summary, pods && counted(pods, "pod")].filter(Boolean).join(" · ")}</small>
      </a>
      {subnets.length > 0 && (
        <div class="subnets" style={{ "--columns": columns }}>
          {subnets.map((subnet) => (
            <Group key={subnet.id} item={subnet} scene={scene} />
          ))}
        </div>
      )}
      {shown.length > 0 && (
        <div class="chips">
          {shown.map((child) => (
            <a
              key={child.id}
              class={`chip ${marks(child, scene)} ${child === scene.selected ? "anchor" : ""}`}
              href={href("topology", { select: child.id })}
              title={`${kindText(child)} ${fullName(child)}`}
            >
              <span class="name">
                <span class="faint">{child.namespace ? `${child.namespace}/` : `${kindText(child)} `}</span>
                {child.name}
              </span>
              {(child.pods?.length ?? 0) > 1 && <span class="faint">×{child.pods?.length}</span>}
              <Marks item={child} scene={scene} />
            </a>
          ))}
          {others.length > shown.length && (
            <a class="chip more" href={href("topology", { select: item.id })}>
              {others.length - shown.length} more
            </a>
          )}
        </div>
      )}
    </div>
  );
}

function marks(item: Item, { steps, stopped, query, selected, pinned }: Scene): string {
  if (stopped && steps.at(-1)?.item === item) return "passed stopped";
  if (steps.some((step) => step.item === item)) return "passed";
  if (query.select) return item === selected || selected?.selects?.includes(item.id) ? "selected" : "";
  return pinned.has(item) ? "aimed" : "";
}

/** The severity of an item's findings, and the numbers of the trace's steps at it. */
function Marks({ item, scene }: { item: Item; scene: Scene }) {
  const severity = scene.network.severity(item);
  const last = scene.stopped ? scene.steps.length - 1 : -1;
  return (
    <>
      {severity && (
        <span class={`flag ${severity}`} role="img" aria-label={severity} title={`has a finding: ${severity}`}>
          !
        </span>
      )}
      {scene.steps.map(
        (step, at) => step.item === item && <span class={`step ${at === last ? "error" : ""}`}>{at + 1}</span>,
      )}
    </>
  );
}
