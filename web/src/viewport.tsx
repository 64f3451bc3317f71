// A frame whose content can be zoomed, moved and fitted, with d3-zoom. The content stays HTML, so links keep working.
import { select } from "d3-selection";
import { type D3ZoomEvent, zoom, zoomIdentity, zoomTransform } from "d3-zoom";
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";

const LARGEST_FIT = 1.15;
const STEP = 1.3;

interface Props {
  label: string;
  class: string;
  /** Content that needs a smaller scale than this is not fitted at first, because it would be unreadable. */
  smallestFit: number;
  /** When this changes, the element with the class `anchor` moves into view. */
  anchor?: string;
  children: ComponentChildren;
}

export function Viewport({ label, class: classes, smallestFit, anchor, children }: Props) {
  const frame = useRef<HTMLDivElement>(null);
  const content = useRef<HTMLDivElement>(null);
  const movedByUser = useRef(false);
  const behaviour = useMemo(() => zoom<HTMLDivElement, unknown>().scaleExtent([0.05, 3]).clickDistance(4), []);

  const fit = (smallest: number) => {
    if (!frame.current || !content.current) return;
    const { clientWidth, clientHeight } = frame.current;
    const { offsetWidth, offsetHeight } = content.current;
    const scale = Math.max(smallest, Math.min(LARGEST_FIT, clientWidth / offsetWidth, clientHeight / offsetHeight));
    const left = (clientWidth - scale * offsetWidth) / 2;
    const top = Math.max(0, (clientHeight - scale * offsetHeight) / 2);
    select(frame.current).call(behaviour.transform, zoomIdentity.translate(left, top).scale(scale));
  };

  const reveal = (element: Element | null | undefined) => {
    if (!frame.current || !element) return;
    const outer = frame.current.getBoundingClientRect();
    const inner = element.getBoundingClientRect();
    const inside =
      inner.left >= outer.left && inner.right <= outer.right && inner.top >= outer.top && inner.bottom <= outer.bottom;
    if (inside) return;
    const scale = zoomTransform(frame.current).k;
    const right = (outer.left + outer.right - inner.left - inner.right) / 2;
    const down = (outer.top + outer.bottom - inner.top - inner.bottom) / 2;
    select(frame.current).call(behaviour.translateBy, right / scale, down / scale);
  };
  const revealAnchor = () => reveal(content.current?.querySelector(".anchor"));

  const magnify = (factor: number) => {
    movedByUser.current = true;
    if (frame.current) select(frame.current).call(behaviour.scaleBy, factor);
  };

  useEffect(() => {
    const [outer, inner] = [frame.current!, content.current!];
    behaviour.on("zoom", ({ transform, sourceEvent }: D3ZoomEvent<HTMLDivElement, unknown>) => {
      inner.style.transform = `translate(${transform.x}px, ${transform.y}px) scale(${transform.k})`;
      if (sourceEvent) movedByUser.current = true;
    });
    select(outer).call(behaviour).on("dblclick.zoom", null);
    const sizes = new ResizeObserver(() => {
      if (movedByUser.current) return;
      fit(smallestFit);
      revealAnchor();
    });
    sizes.observe(outer);
    sizes.observe(inner);
    return () => sizes.disconnect();
  }, []);
  useEffect(revealAnchor, [anchor]);

  return (
    <div class={`canvas ${classes}`} role="group" aria-label={label}>
      <div class="frame" ref={frame} onFocusIn={(event) => reveal(event.target as Element)}>
        <div class="content" ref={content}>
          {children}
        </div>
      </div>
      <div class="zoom">
        <button type="button" aria-label="Zoom in" onClick={() => magnify(STEP)}>
          +
        </button>
        <button type="button" aria-label="Zoom out" onClick={() => magnify(1 / STEP)}>
          −
        </button>
        <button
          type="button"
          onClick={() => {
            movedByUser.current = false;
            fit(0);
          }}
        >
          Fit
        </button>
      </div>
    </div>
  );
}
