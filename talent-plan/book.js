// Draws the diagrams in colours that fit the theme of the book.
{
  const page = document.documentElement;
  const isDark = () => page.matches(".ayu, .coal, .navy");

  const wasDark = isDark();
  mermaid.initialize({ theme: wasDark ? "dark" : "default" });

  // A diagram keeps its colours until the page is loaded again.
  new MutationObserver(() => {
    if (isDark() !== wasDark) location.reload();
  }).observe(page, { attributeFilter: ["class"] });
}
