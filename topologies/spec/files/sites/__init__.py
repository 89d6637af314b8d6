"""Files that give positions and radio range instead of links. Each reader fills a `SiteGraph`."""
