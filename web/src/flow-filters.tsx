// The filters of flows. Their names and values are those of the options of `ovnbridge flows`.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { useAnswer } from "./api";
import type { Query } from "./route";
import type { Choices, Session } from "./types";

interface Filter {
  name: string;
  label: string;
  /** The values of a list. Any other filter is a text field with completion. */
  options?: string[];
  placeholder?: string;
}

const TYPING_MILLISECONDS = 250;
const MAIN: Filter[] = [
  { name: "namespace", label: "Namespace" },
  { name: "pod", label: "Pod or workload" },
  { name: "address", label: "Address or CIDR" },
  { name: "policy", label: "Policy" },
  { name: "port", label: "Port" },
  { name: "verdict", label: "Verdict", options: ["dropped", "would-drop", "allowed"] },
];
const FURTHER: Filter[] = [
  { name: "service", label: "Service" },
  { name: "vpc", label: "VPC" },
  { name: "node", label: "Node" },
  { name: "protocol", label: "Protocol" },
  { name: "family", label: "IP version", options: ["4", "6"] },
  { name: "direction", label: "Direction", options: ["ingress", "egress"] },
  { name: "traffic", label: "Traffic", options: ["probe", "check", "all"], placeholder: "application" },
];

/** Returns the filters in a view's query. */
export function filterOf(query: Query): Query {
  const names = [...MAIN, ...FURTHER].map(({ name }) => name);
  return Object.fromEntries([...names, "since", "until"].map((name) => [name, query[name]]));
}

interface Props {
  query: Query;
  session: Session;
  change: (changes: Query) => void;
  children: ComponentChildren;
}

export function Filters({ query, session, change, children }: Props) {
  const choices = useAnswer<Choices>("flow-choices", { seconds: session.live ? 10 : 0 }).value ?? {};
  const further = FURTHER.filter(({ name }) => name !== "node" || !session.namespaces || query.node);
  const active = further.filter(({ name }) => query[name]).length;
  const [open, setOpen] = useState(active > 0);
  const field = (filter: Filter) => (
    <Field
      key={filter.name}
      filter={filter}
      value={query[filter.name] ?? ""}
      choices={choices[filter.name] ?? []}
      change={(value) => change({ [filter.name]: value })}
    />
  );
  return (
    <>
      <div class="filters">
        {MAIN.map(field)}
        <button type="button" aria-expanded={open} onClick={() => setOpen(!open)}>
          More filters{active > 0 && ` (${active})`}
        </button>
        {children}
      </div>
      {open && <div class="filters">{further.map(field)}</div>}
    </>
  );
}

export function Field(props: { filter: Filter; value: string; choices: string[]; change: (value: string) => void }) {
  const { filter, value, choices, change } = props;
  const { name, label, options, placeholder = "any" } = filter;
  // Half an address is an invalid filter, so the text applies when the typing pauses.
  const [typed, setTyped] = useState<string>();
  const latestChange = useRef(change);
  latestChange.current = change;
  useEffect(() => {
    if (typed === undefined) return;
    const timer = setTimeout(() => {
      latestChange.current(typed.trim());
      setTyped(undefined);
    }, TYPING_MILLISECONDS);
    return () => clearTimeout(timer);
  }, [typed]);
  if (options) {
    return (
      <label>
        {label}
        <select value={value} onChange={(event) => change(event.currentTarget.value)}>
          <option value="">{placeholder}</option>
          {options.map((option) => (
            <option>{option}</option>
          ))}
        </select>
      </label>
    );
  }
  return (
    <label>
      {label}
      <input
        class={`filter-${name}`}
        data-search={name === "namespace" || undefined}
        list={`choices-${name}`}
        autocomplete="off"
        spellcheck={false}
        placeholder={placeholder}
        value={typed ?? value}
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
      <datalist id={`choices-${name}`}>
        {choices.map((choice) => (
          <option value={choice} />
        ))}
      </datalist>
    </label>
  );
}
