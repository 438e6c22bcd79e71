"""The manager of a pair exports the state of its standby manager's copy."""

from tests.metrics.host_fixtures import of
from tests.metrics.scraping import Scraper
from tests.sim.pair.site import scenario


def test_the_state_of_the_copy_follows_the_standby_manager():
    async def story(site):
        def state(name):
            scraper = Scraper(site)
            with scraper.endpoint:
                return of(scraper.scrape("n1"), "vastsky_standby_manager_copy_state", state=name)

        assert (state("synchronized"), state("outdated")) == ([1], [])
        site.world.power_cut("n2")
        await site.write_on("n1", "a", "b")
        assert (state("synchronized"), state("outdated")) == ([], [1])
        site.boot("n2")

    scenario(story)
