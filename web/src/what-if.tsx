// What-if: the connections that a pasted policy would open or close.
import { useAnswer } from "./api";
import { MissingNodes, period } from "./coverage";
import { Badge, counted, exportOption, follows, Heading, Notice, optionsOf, Progress, shell } from "./parts";
import { amend, href, type Query } from "./route";
import { TimeAxis } from "./time-axis";
import type { Change, Outcome, Session } from "./types";

const EXAMPLE = `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: deny-ingress
spec:
  podSelector: {}
  policyTypes: [Ingress]
`;

export function WhatIfView({ query, session }: { query: Query; session: Session }) {
  const { manifest, namespace = session.namespaces?.[0] ?? "default", run, since, until } = query;
  // `run` differs for each submission, so that the same manifest is checked again.
  const body = manifest && JSON.stringify({ manifest, namespace, delete: Boolean(query.delete), since, until, run });
  const answer = useAnswer<Outcome>(body ? "what-if" : null, { body });
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as Query;
    location.hash = href("what-if", { ...fields, run: `${Number(run ?? 0) + 1}` });
  };
  const options = [
    "-n",
    namespace,
    ...(query.delete ? ["--delete"] : []),
    ...optionsOf({ since, until }),
    ...exportOption(session),
  ];
  return (
    <div class="page">
      <Heading title="What-if" command={shell("kubectl", "ko", "policy", "diff", "policy.yaml", ...options)}>
        <span class="faint">Nothing is applied to the cluster.</span>
      </Heading>
      <TimeAxis
        query={query}
        filter={{}}
        live={follows(session)}
        change={(period) => amend("what-if", { ...query, ...period })}
      />
      <div class="columns editor">
        <form class="card" onSubmit={submit}>
          <label>
            <h2>Policy</h2>
            <textarea
              name="manifest"
              data-search
              key={manifest}
              defaultValue={manifest ?? EXAMPLE}
              rows={18}
              spellcheck={false}
              required
              onKeyDown={(event) => {
                if (event.key === "Enter" && (event.ctrlKey || event.metaKey))
                  event.currentTarget.form?.requestSubmit();
              }}
            />
          </label>
          <div class="filters">
            <label>
              Default namespace
              <input name="namespace" defaultValue={namespace} />
            </label>
            <label class="check">
              <input type="checkbox" name="delete" value="1" defaultChecked={Boolean(query.delete)} /> Delete it instead
            </label>
            <button class="primary" title="Ctrl+Enter">
              Check
            </button>
          </div>
        </form>
        <section class="card" aria-live="polite">
          {!body && <p class="empty">Paste a policy, and check which connections it opens or cuts.</p>}
          <Progress answer={answer} doing="Checking" />
          {answer.value && <Result outcome={answer.value} tenant={session.namespaces !== null} />}
        </section>
      </div>
    </div>
  );
}

function Result({ outcome, tenant }: { outcome: Outcome; tenant: boolean }) {
  return (
    <>
      {outcome.warnings.map((text) => (
        <Notice tone="warning">{text}</Notice>
      ))}
      {!outcome.complete && (
        <Notice tone="warning">
          The result is incomplete, because it reached a limit. The command checks everything.
        </Notice>
      )}
      <h2>Recent flows</h2>
      <MissingNodes of={outcome} />
      <Changes changes={outcome.flows} none="No recent flow changes its verdict." />
      <p class="faint coverage">{period(outcome)}</p>
      <h2>{tenant ? "Pairs of your workloads" : "Pairs of workloads"}</h2>
      <Changes changes={outcome.pairs} none="No connection opens or closes." />
      <p class="faint coverage">
        {counted(outcome.checked, "connection")} checked. Pairs are checked on the ports that containers declare, or by
        ICMP.
      </p>
    </>
  );
}

function Changes({ changes, none }: { changes: Change[]; none: string }) {
  if (!changes.length) return <p class="faint">{none}</p>;
  const recent = changes.some((change) => change.packets);
  return (
    <table class="changes">
      <thead>
        <tr>
          {["Change", "Source", "Destination", "Port"].map((name) => (
            <th>{name}</th>
          ))}
          {recent && <th class="number">Count</th>}
        </tr>
      </thead>
      <tbody>
        {changes.map((change) => (
          <tr>
            <td>
              <Badge tone={change.opens ? "good" : "error"}>{change.opens ? "opens" : "cuts"}</Badge>
            </td>
            <td>{change.source}</td>
            <td>{change.target}</td>
            <td class="address">{change.port}</td>
            {recent && <td class="number">{change.packets.toLocaleString("en")}</td>}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
