// Suggest: the NetworkPolicies that allow the recorded connections of a namespace.
import { useEffect, useMemo } from "preact/hooks";
import { useAnswer } from "./api";
import { MissingNodes, period } from "./coverage";
import { CopyButton, exportOption, follows, Heading, Notice, optionsOf, Progress, shell } from "./parts";
import { amend, href, type Query } from "./route";
import { TimeAxis } from "./time-axis";
import type { Choices, Session, Suggested } from "./types";

export function SuggestView({ query, session }: { query: Query; session: Session }) {
  const { namespace, cidrs = "", run, since, until } = query;
  const dryRun = Boolean(query["dry-run"]);
  // `run` differs for each submission, so that the same question is asked again.
  const body = namespace && JSON.stringify({ namespace, cidrs, dry_run: dryRun, since, until, run });
  const answer = useAnswer<Suggested>(body ? "suggest" : null, { body });
  const namespaces = useAnswer<Choices>("flow-choices").value?.namespace ?? [];
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Query;
    location.hash = href("suggest", { ...fields, run: `${Number(run ?? 0) + 1}` });
  };
  const options = [
    ...(cidrs ? [`--cidr=${cidrs}`] : []),
    ...(dryRun ? ["--dry-run"] : []),
    ...optionsOf({ since, until }),
    ...exportOption(session),
  ];
  const command = shell("kubectl", "ko", "policy", "suggest", "-n", namespace || "NAMESPACE", ...options);
  return (
    <div class="page">
      <Heading title="Suggest" command={command}>
        <span class="faint">Nothing is applied to the cluster.</span>
      </Heading>
      <form class="filters" key={`${namespace} ${cidrs} ${dryRun}`} onSubmit={submit}>
        <label>
          Namespace
          <input
            name="namespace"
            data-search
            list="namespaces"
            autocomplete="off"
            defaultValue={namespace ?? session.namespaces?.[0]}
            required
          />
          <datalist id="namespaces">
            {namespaces.map((name) => (
              <option value={name} />
            ))}
          </datalist>
        </label>
        <label>
          CIDRs for outside peers (--cidr)
          <input class="cidrs" name="cidrs" defaultValue={cidrs} placeholder="203.0.113.0/24, …" />
        </label>
        <label class="check">
          <input type="checkbox" name="dry-run" value="1" defaultChecked={dryRun} /> As a dry run
        </label>
        <button class="primary">Suggest</button>
      </form>
      <TimeAxis
        query={query}
        filter={{ namespace }}
        live={follows(session)}
        change={(period) => amend("suggest", { ...query, ...period })}
      />
      {!body && <p class="empty card">Choose a namespace to get the policies that allow its recorded connections.</p>}
      <Progress answer={answer} doing="Writing policies" />
      {answer.value && <Result suggested={answer.value} namespace={namespace ?? ""} />}
    </div>
  );
}

/** The warnings are those of the command, which prints them in lower case. A name must keep its case. */
function sentence(text: string): string {
  return `${text.replace(/^(the|no|an|flows|subnet|several) /, (word) => word.charAt(0).toUpperCase() + word.slice(1))}.`;
}

function Result({ suggested, namespace }: { suggested: Suggested; namespace: string }) {
  const { manifest, policies, warnings, urgent } = suggested;
  const file = useMemo(() => URL.createObjectURL(new Blob([manifest], { type: "application/yaml" })), [manifest]);
  useEffect(() => () => URL.revokeObjectURL(file), [file]);
  return (
    <div class="columns editor">
      <section class="card">
        <h2>Before you apply them</h2>
        <MissingNodes of={suggested} />
        {urgent > 0 && <h3>What they would drop</h3>}
        {warnings.slice(0, urgent).map((text) => (
          <Notice tone="warning">{sentence(text)}</Notice>
        ))}
        {urgent > 0 && warnings.length > urgent && <h3>Also check</h3>}
        {warnings.slice(urgent).map((text) => (
          <Notice>{sentence(text)}</Notice>
        ))}
        <p class="faint coverage">{period(suggested)} Connections outside the records and the period get no rule.</p>
      </section>
      <section class="card">
        <div class="line">
          <h2>{policies.length} policies</h2>
          <span class="actions">
            <a class="button" href={href("what-if", { manifest, namespace })}>
              Check in What-if
            </a>
            <a class="button" href={file} download={`${namespace}-policies.yaml`}>
              Download
            </a>
            <CopyButton text={manifest} label="Copy the policies" />
          </span>
        </div>
        <pre class="manifest" tabIndex={0} role="region" aria-label="The policies">
          {manifest}
        </pre>
      </section>
    </div>
  );
}
