// The state of a view is in the URL's fragment, such as #/flows?namespace=shop. Browsers do not send it to the server.
import { useEffect, useState } from "preact/hooks";

export type Query = Record<string, string | undefined>;

export interface Route {
  view: string;
  query: Query;
}

export function search(query: Query): string {
  const given = Object.entries(query).filter((entry): entry is [string, string] => Boolean(entry[1]));
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

const VIEWS_OF_RECORDS = ["flows", "what-if", "suggest"];
/** The period that one of these views had last. Each link to one of them has it too. */
let period: Query = {};

export function href(view: string, query: Query = {}): string {
  return `#/${view}${search(VIEWS_OF_RECORDS.includes(view) ? { ...period, ...query } : query)}`;
}

/** Changes the URL without a new entry in the history, as typing in a filter should. */
export function amend(view: string, query: Query): void {
  history.replaceState(null, "", href(view, query));
  dispatchEvent(new Event("hashchange"));
}

function current(): Route {
  const [, view = "", rest = ""] = /^#\/([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  const query: Query = Object.fromEntries(new URLSearchParams(rest));
  if (VIEWS_OF_RECORDS.includes(view)) period = { since: query.since, until: query.until };
  return { view: view || "overview", query };
}

export function useRoute(): Route {
  const [route, setRoute] = useState(current);
  useEffect(() => {
    const changed = () => setRoute(current());
    addEventListener("hashchange", changed);
    changed();
    return () => removeEventListener("hashchange", changed);
  }, []);
  return route;
}

/** Removes the token that `ovnbridge console` prints from the URL, so that the URL can be shared, and returns it. */
export function takeToken(): string {
  const token = /^#token=(.*)$/.exec(location.hash)?.[1] ?? "";
  if (token) amend("overview", {});
  return token;
}
