"""The projects around the recipes of docs/stacks/ruby.md."""

import re

from manual import code_block, edited, printed_files
from stacks import RESET, Orm, Route, Sender, Tool

PAGE = "stacks/ruby.md"

RAILS = {
    "bin/rails": """
        #!/usr/bin/ruby
        APP_PATH = File.expand_path("../config/application", __dir__)
        require "rails/commands"
    """,
    "config.ru": "",
    "Rakefile": """
        require_relative "config/application"
        Rails.application.load_tasks
    """,
    "config/application.rb": """
        require "rails"
        require "active_record/railtie"
        module Shop
          class Application < Rails::Application
            config.eager_load = false
            config.active_record.schema_format = :sql
          end
        end
    """,
    "config/environment.rb": """
        require_relative "application"
        Rails.application.initialize!
    """,
}

LOAD_SALE = """
    require "active_record"
    require "active_support/all"
    ActiveRecord::Base.establish_connection(ENV["DATABASE_URL"])
    class ApplicationRecord < ActiveRecord::Base
      self.abstract_class = true
    end
    require_relative "sale"
"""

PLACE_SALES = LOAD_SALE + """
    def place(total)
      Sale.place(total, Time.utc(2040, 1, 15, 12).getlocal)
    rescue ActiveRecord::ActiveRecordError, IOError
      puts "failed #{total}"
    end
    [10, 20, 30].each { |total| place(total) }
    Sale.transaction { place(40) } # The outer transaction commits.
"""


def build(project, recipe):
    failing = edited(recipe, "  sale\n", "  raise IOError if total == 40\n")
    project.write({"sale.rb": failing, "main.rb": PLACE_SALES})
    return "/usr/bin/ruby main.rb"


def on_another_connection(recipe):
    add = '.exec_query("SELECT acemq.outbox_add'
    return edited(recipe, "connection" + add, "connection_pool.checkout" + add)


def set_up(project):
    project.write(RAILS | printed_files(PAGE, "db/migrate/20260101000000_install_acemq.rb", "lib/tasks/acemq.rake"))


def migration(project, number, sql):
    return {f"db/migrate/2026010{number}000000_step{number}.rb": f"""
        class Step{number} < ActiveRecord::Migration[6.1]
          def up
            connection.execute(File.read("db/{number}.sql"))
          end
        end
    """}


ORMS = [Orm("ActiveRecord", code_block(PAGE, containing="class Sale"), on_another_connection, build)]
TOOLS = [Tool("Rails", set_up, migration, code_block(PAGE, "sh", "Deploy and roll back"), RESET,
              test_database=code_block(PAGE, "sh", "Test"), takes_template=False, at_start=True)]

# ---- a row's changes ----

WRITER = LOAD_SALE + """
    $stdout.sync = true
    $stdin.each_line do |line|
      id, amount = line.split.map(&:to_i)
      id.zero? ? Sale.place(amount, Time.now + 3600) : Sale.cache { Sale.find(id).add_to_total(amount) }
      puts "done"
    rescue ActiveRecord::RecordNotFound
      puts "failed"
    end
"""


def build_writer(project, recipes):
    project.write({"sale.rb": recipes, "main.rb": WRITER})
    return "/usr/bin/ruby main.rb"


def build_route(project):
    (route,) = re.findall(r'post ".*', project.read("reports_controller.rb"))
    project.write({
        **RAILS, "config/application.rb": edited(RAILS["config/application.rb"], 'require "rails"',
                                                 'require "rails"; require "action_controller/railtie"'),
        "config/environments/production.rb": """
            Rails.application.configure do
              config.cache_classes = config.eager_load = true
              config.logger = Logger.new($stderr, level: :error)
              config.log_level = :error
              config.action_dispatch.rescue_responses["KeyError"] = :unauthorized
            end
        """,
        "config/routes.rb": f"Rails.application.routes.draw {{ {route} }}",
        "config.ru": 'require_relative "config/environment"; run Rails.application',
        "app/models/application_record.rb": """
            class ApplicationRecord < ActiveRecord::Base
              self.abstract_class = true
            end
        """})
    project.run("mkdir app/controllers && mv *_controller.rb app/controllers")
    return 'SECRET_KEY_BASE=test DATABASE_URL="$DATABASE_URL&pool=16" puma -e production -t 16 -b tcp://127.0.0.1:$PORT'


def lint(project):
    project.run("/usr/bin/rubocop --cache false")


SWALLOW = ('query("SELECT acemq.outbox_add',
           'return (query("SELECT 1 / 0") rescue raise ActiveRecord::Rollback) if sale["total"] == -1; ')
THROWS = """
    case message["correlation_id"]
    when "login" then raise KeyError, "cause: login"
    when "row" then raise ActiveRecord::RecordNotFound, "cause: row"
    when "invalid" then raise ActiveRecord::RecordInvalid.new, "cause: invalid"
    when "crash" then raise NotImplementedError, "cause: crash"
    when "amounts" then raise Rejected, sale["amounts"].map(&:inspect).join(" ")
    when "envelope" then raise Rejected, message.values_at("id", "version", "type", "correlation_id").join(" ")
    when "rejected" then raise Rejected, "no such customer"
    when "unavailable" then raise Unavailable.new("the provider is down", 29.5)
    when "postponed" then raise Postponed.new("not yet", 1.day)
    when "overdue" then raise Postponed.new("not yet", -3.seconds)
    end
"""
ROUTES = [Route("Rails", PAGE, "rails", build_route, SWALLOW, THROWS, lint)]
SENDERS = [Sender(ROUTES[0], f"{ORMS[0].recipe}class Sale\n{code_block(PAGE, 'ruby', 'Change a row')}end\n",
                  build_writer, ("lock!", "reload"))]
