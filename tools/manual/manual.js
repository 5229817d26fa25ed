// Adds a link to the lab to each page of the manual, and draws the page's Mermaid diagrams.
/* global URL, document, fetch, mermaid, path_to_root */

// The manual can be built and published without the lab.
const lab = new URL(`${path_to_root}../index.html`, document.baseURI).href;
fetch(new URL("worker.js", lab), { method: "HEAD" })
  .then((response) => response.ok)
  .catch(() => false)
  .then((hasLab) => {
    const button = { className: "lab-link", href: lab, textContent: "Open the lab" };
    if (hasLab) {
      document
        .querySelector(".right-buttons")
        .append(Object.assign(document.createElement("a"), button));
      return;
    }
    for (const link of document.querySelectorAll("main a"))
      if (link.href.startsWith(`${lab}#`)) link.href = `http://127.0.0.1:9070/${link.hash}`;
  });

// A long key may wrap after punctuation, so that it does not squeeze out other columns.
for (const code of document.querySelectorAll("td code")) {
  if (!/\S{28}/.test(code.textContent)) continue;
  const parts = code.textContent.split(/(?<=[._(/])/);
  code.replaceChildren(...parts.flatMap((part) => [part, document.createElement("wbr")]));
}

const diagrams = document.querySelectorAll("code.language-mermaid");
for (const code of diagrams) {
  const source = { className: "mermaid", textContent: code.textContent };
  code.parentElement.replaceWith(Object.assign(document.createElement("div"), source));
}
// The library is large, so only a page with a diagram loads it.
if (diagrams.length > 0) {
  const script = document.createElement("script");
  script.src = `${path_to_root}mermaid.js`;
  script.onload = async () => {
    mermaid.initialize({
      startOnLoad: false,
      theme: "neutral",
      // A diagram is scaled down to the page's width, so a compact one has larger text.
      flowchart: { rankSpacing: 30, nodeSpacing: 30 },
      sequence: { wrap: true, mirrorActors: false },
    });
    await mermaid.run();
    // The diagrams have moved the heading that the address names.
    document.querySelector(":target")?.scrollIntoView();
  };
  document.head.append(script);
}
