// Small components that several views use.
import { type ComponentChildren, createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import type { Answer } from "./api";
import { href } from "./route";
import type { Finding } from "./types";

export type Tone = "good" | "warning" | "error" | "note";

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

export function clock(time: string): string {
  return new Date(time).toLocaleTimeString("en-GB");
}

/** Joins words into a shell command. A word from the cluster or the URL stays one literal word. */
export function shell(...words: string[]): string {
  return words.map((word) => (/^[\w./:=@%+,-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`)).join(" ");
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Notice({ tone = "note", children }: { tone?: Tone; children: ComponentChildren }) {
  return (
    <p class={`notice ${tone}`} role={tone === "error" ? "alert" : undefined}>
      {children}
    </p>
  );
}

/** Shows a request's error, or that its first answer is pending. */
export function Progress({ answer, doing }: { answer: Answer<unknown>; doing: string }) {
  if (answer.error) return <Notice tone="error">{answer.error}</Notice>;
  return answer.waiting && !answer.value ? (
    <p class="empty" role="status">
      {doing}…
    </p>
  ) : null;
}

/** Whether the console shows a running cluster, and not files. */
export const Live = createContext(true);

/** The command that prints what the view shows. */
function Command({ command }: { command: string }) {
  const text = useContext(Live) ? command : command.replace(/^kubectl ko (.*)/s, "ovnbridge $1 --from-dir FILE");
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return (
    <div class="command">
      <code>{text}</code>
      <button type="button" onClick={copy} aria-label="Copy the equivalent command">
        {copied === text ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

export function Heading({
  title,
  command,
  children,
}: {
  title: string;
  command: string;
  children?: ComponentChildren;
}) {
  return (
    <div class="heading">
      <h1>{title}</h1>
      {children}
      <Command command={command} />
    </div>
  );
}

const SHOWN_OBJECTS = 4;

export function Findings({ findings }: { findings: Finding[] }) {
  return (
    <ul class="findings">
      {findings.map((finding) => (
        <li>
          <div class="line">
            <Badge tone={finding.severity}>{finding.severity}</Badge>
            <strong>{finding.check}</strong>
            {finding.objects.slice(0, SHOWN_OBJECTS).map((name) =>
              // Rows of OVN, whose tables have an underscore in their names, are not in the topology.
              /^[A-Za-z]+ /.test(name) ? <a href={href("topology", { select: name })}>{name}</a> : <span>{name}</span>,
            )}
            {finding.objects.length > SHOWN_OBJECTS && <span>and {finding.objects.length - SHOWN_OBJECTS} more</span>}
          </div>
          <p>{finding.message}</p>
          <p class="faint">{finding.action}</p>
        </li>
      ))}
    </ul>
  );
}
