// Small components that several views use.
import { type ComponentChildren, createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import type { Answer } from "./api";
import { href, type Query } from "./route";
import type { Finding, Session, Verdict } from "./types";

export type Tone = "good" | "warning" | "error" | "note";

export const VERDICT_TONES: Record<Verdict, Tone> = { dropped: "error", "would-drop": "warning", allowed: "good" };

/** A verdict of a later release has no tone of its own. */
export function toneOf(verdict: Verdict): Tone {
  return Object.hasOwn(VERDICT_TONES, verdict) ? VERDICT_TONES[verdict] : "note";
}

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

export function clock(time: string | number): string {
  return new Date(time).toLocaleTimeString("en-GB");
}

export function date(time: string | number): string {
  return new Date(time).toLocaleDateString("en-CA");
}

export function dateAndTime(time: string | number): string {
  return `${date(time)} ${clock(time)}`;
}

/** Returns the filters that have a value as the options of a command. */
export function optionsOf(filter: Query): string[] {
  return Object.entries(filter).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : []));
}

/** Returns whether new flows can arrive. */
export function follows(session: Session): boolean {
  return session.live && !session.exported;
}

/** Returns the option with which a command reads the same flows as the console. */
export function exportOption(session: Session): string[] {
  return session.exported ? ["--flows=PATH"] : [];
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

export function CopyButton({ text, label }: { text: string; label: string }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return (
    <button type="button" onClick={copy} aria-label={label}>
      {copied === text ? "Copied" : "Copy"}
    </button>
  );
}

/** `kubectl ko` runs in the controller's pod, where the user's files are not. */
function withFiles(command: string, live: boolean): string {
  const exported = command.endsWith(" --flows=PATH");
  if (live && !exported) return command;
  const needsObjects = !live && !(exported && command.startsWith("kubectl ko flows "));
  return command.replace(/^kubectl ko (.*)/s, needsObjects ? "ovnbridge $1 --from-dir FILE" : "ovnbridge $1");
}

/** The command that prints what the view shows. */
function Command({ command }: { command: string }) {
  const text = withFiles(command, useContext(Live));
  return (
    <div class="command">
      <code title={text}>{text}</code>
      <CopyButton text={text} label="Copy the equivalent command" />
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
